package volume

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestWhichFileOfAServiceIsOverwritten(t *testing.T) {
	digest := func(content string, mode int) string { return renderer.File{Content: content, Mode: mode}.Digest() }
	first := digest("first", 0o644)
	for _, c := range []struct {
		what          string
		found         incus.FoundFile
		local, copied string
		want          incus.ConflictPolicy
		warns         string
	}{
		{"only the service has changed it", incus.FoundFile{Content: "theirs"}, "first", first, incus.Keep, ""},
		{"only the user has", incus.FoundFile{Content: "first"}, "mine", first, incus.Replace, ""},
		{"the user has changed a program", incus.FoundFile{Content: "first"}, "mine", digest("first", 0o755), incus.Replace, ""},
		{"both have made the same change", incus.FoundFile{Content: "mine"}, "mine", first, incus.Replace, ""},
		{"both have changed it", incus.FoundFile{Content: "theirs"}, "mine", first, incus.SetAside, FileReplaced},
		{"an empty file has become a folder", incus.FoundFile{Other: true}, "mine", digest("", 0o644), incus.SetAside, FileReplaced},
		{"the service has created it", incus.FoundFile{Content: "theirs"}, "mine", "", incus.Keep, FileKept},
		{"the service has created the same file", incus.FoundFile{Content: "mine"}, "mine", "", incus.Replace, ""},
	} {
		local := renderer.File{Path: "/app.ini", Content: c.local, Mode: 0o644}
		if got := FateOf(c.found, local, c.copied); got != c.want {
			t.Errorf("%s: got %v, want %v", c.what, got, c.want)
		}

		v := renderer.Volume{Path: "/config", Common: &renderer.CommonVolume{Copied: map[string]string{local.Path: c.copied}}}
		warning, _ := Conflict(v, c.found, local)
		if warning.Title != c.warns || strings.Contains(warning.Text, "/config/app.ini") != (c.warns != "") {
			t.Errorf("%s: it warns %v", c.what, warning)
		}
	}
}
