package staticsite

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// stagedPrefix marks the temporary name of a file that is being uploaded. nginx doesn't serve such files.
const stagedPrefix = ".homelab-ops-"

// inventoryPath lists the files that the provider has created. Reload deletes only listed files.
const inventoryPath = "/etc/homelab-ops/static-site"

// inventory builds the file for inventoryPath, one name per line. checkContent guarantees that names contain no line breaks.
func inventory(names []string) renderer.File {
	var b strings.Builder
	for _, name := range names {
		b.WriteString(name + "\n")
	}
	return renderer.File{Path: inventoryPath, Content: b.String()}
}

// parseInventory returns the names in the inventory. It skips invalid names such as "../x", so that a tampered inventory
// can't make Reload delete files outside the document root.
func parseInventory(text string) []string {
	var names []string
	for line := range strings.Lines(text) {
		if name := strings.TrimSuffix(line, "\n"); checkName(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

func checkContent(v any) error {
	content := v.(map[string]any)
	if len(content) == 0 {
		return fmt.Errorf("is empty: add at least one file")
	}
	for _, name := range slices.Sorted(maps.Keys(content)) {
		if err := checkName(name); err != nil {
			return err
		}
		for above := path.Dir(name); above != "."; above = path.Dir(above) {
			if _, isFile := content[above]; isFile {
				return fmt.Errorf("has the file %q inside %q, which is also a file", name, above)
			}
		}
	}
	return nil
}

func checkName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("has a file without a name")
	case strings.HasPrefix(name, "/"):
		return fmt.Errorf("has the absolute path %q: use the relative path %q", name, strings.TrimLeft(name, "/"))
	case strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("has the path %q, which contains a control character", name)
	case path.Clean(name) != name, name == ".", name == "..", strings.HasPrefix(name, "../"):
		return fmt.Errorf("has the path %q: remove \"..\", \".\", double slashes and trailing slashes", name)
	}
	for segment := range strings.SplitSeq(name, "/") {
		if strings.HasPrefix(segment, stagedPrefix) {
			return fmt.Errorf("has the path %q: names that begin with %s are reserved", name, stagedPrefix)
		}
		// Linux limits a name to 255 bytes, and the temporary name with stagedPrefix must fit too.
		if len(segment)+len(stagedPrefix) > 255 {
			return fmt.Errorf("has the path %q: file and folder names can have at most %d bytes", name, 255-len(stagedPrefix))
		}
	}
	return nil
}

// rootPattern allows only characters without a special meaning in nginx's configuration.
var rootPattern = regexp.MustCompile(`^(/[A-Za-z0-9._-]+)+$`)

// systemFolders are not allowed as the document root, because they contain the image's own files.
var systemFolders = []string{"/etc", "/bin", "/sbin", "/lib", "/lib64", "/usr", "/var", "/run", "/boot", "/root", "/home", "/tmp", "/opt"}

func checkRoot(v any) error {
	root := v.(string)
	if err := renderer.CheckPath(root); err != nil {
		return fmt.Errorf("is invalid: %w", err)
	}
	if !rootPattern.MatchString(root) {
		return fmt.Errorf("is %q: use only letters, digits, dots, dashes, underscores and slashes", root)
	}
	if slices.Contains(systemFolders, root) {
		return fmt.Errorf("is %s, which is a system folder: use a separate folder, such as /var/www", root)
	}
	return nil
}
