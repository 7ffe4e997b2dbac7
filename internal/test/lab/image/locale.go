//go:build linux

package image

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// localeArchive is the file in which glibc looks for compiled locales.
const localeArchive = "/usr/lib/locale/locale-archive"

// withLocale returns a copy of the recipe that also contains the locale en_US.UTF-8. archive is the path of the compiled locale in the image,
// usually localeArchive.
func (r Recipe) withLocale(archive string) Recipe {
	r.LocaleArchive = archive
	r.Packages = slices.Concat(r.Packages, []string{"locales", "gzip"})
	r.Without = slices.DeleteFunc(slices.Clone(r.Without), func(name string) bool { return name == "locales" })
	r.Remove = slices.Concat(r.Remove, []string{"usr/share/i18n"})
	return r
}

// addLocale compiles en_US.UTF-8 into the file archive of the root file system at root. It does nothing if archive is "". It uses the image's
// own localedef, because the sort order depends on the version of glibc.
func addLocale(ctx context.Context, root, archive string) error {
	if archive == "" {
		return nil
	}
	command := tool.Command(ctx, "chroot", root, "/usr/bin/localedef", "-i", "en_US", "-c", "-f", "UTF-8", "en_US.UTF-8")
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("localedef: %w: %s", err, output)
	}
	return os.Rename(filepath.Join(root, localeArchive), filepath.Join(root, archive))
}
