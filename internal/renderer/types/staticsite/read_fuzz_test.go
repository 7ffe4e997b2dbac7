package staticsite

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// The inventory lists the files that a reload may delete. Software in the instance can edit it, so names outside the site
// must be skipped.
func FuzzParseInventory(f *testing.F) {
	for _, text := range []string{
		"", "index.html\nimg/logo.png\n", "index.html", "../etc/passwd\n/etc/passwd\na/../../b\n.\n..\n", "a\r\nb\x00\n", ".homelab-ops-x\na//b\na/\n", "ä\xff\n",
		strings.Repeat("a", 300) + "\n", "a\n\n\na\n",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		names := parseInventory(text)
		for _, name := range names {
			if at := path.Join("/srv/www", name); at == "/srv/www" || !strings.HasPrefix(at, "/srv/www/") || !strings.Contains(text, name) {
				t.Errorf("parsing %q returned %q, which is outside the site", text, name)
			}
		}
		if again := parseInventory(inventory(names).Content); !slices.Equal(again, names) {
			t.Errorf("%q was parsed as %q; writing and parsing that returned %q", text, names, again)
		}
	})
}
