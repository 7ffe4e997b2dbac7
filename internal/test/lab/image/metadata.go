//go:build linux

package image

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

// creation is the date of every image. It is fixed, so that rebuilt images are identical.
var creation = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// metadata returns the metadata of an image: https://linuxcontainers.org/incus/docs/main/reference/image_format/
func metadata(recipe Recipe, version string) string {
	release := recipe.Suite
	if release == "" {
		release = version
	}
	var text strings.Builder
	fmt.Fprintf(&text, "architecture: %s\ncreation_date: %d\nproperties:\n", incusArchitecture(), creation.Unix())
	for _, property := range []struct{ key, value string }{
		{"description", recipe.Description + ", version " + version},
		{"name", recipe.Name},
		{"os", "debian"},
		{"release", release},
		{"serial", recipe.key()},
	} {
		fmt.Fprintf(&text, "  %s: %q\n", property.key, property.value)
	}
	if !recipe.Complete { // a complete Debian gets its software later
		fmt.Fprintf(&text, "  version: %q\n", version)
		return text.String()
	}
	text.WriteString("templates:\n")
	for _, name := range slices.Sorted(maps.Keys(seeds)) {
		fmt.Fprintf(&text, "  /var/lib/cloud/seed/nocloud-net/%s:\n    when: [create, copy]\n    template: %[1]s\n", name)
	}
	return text.String()
}

func writeMetadata(path string, recipe Recipe, version string) (err error) {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	compressed := gzip.NewWriter(file)
	archive := tar.NewWriter(compressed)
	files := map[string]string{"metadata.yaml": metadata(recipe, version)}
	if recipe.Complete {
		for name, template := range seeds {
			files["templates/"+name] = template
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(files[name])), ModTime: creation}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write([]byte(files[name])); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
