package preflight

import (
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestPathsThatGetAnotherVolume(t *testing.T) {
	parse := func(text string) (all []volumeMount) {
		for _, one := range strings.Fields(text) {
			name, at, _ := strings.Cut(one, ":")
			all = append(all, volumeMount{name, at, incus.FileTree{Volume: name}})
		}
		return all
	}
	for _, one := range []struct{ before, after, want string }{
		{"a:/data", "a:/data b:/database", ""},
		{"a:/data", "b:/data", "/data"},
		{"a:/data", "b:/data a:/old", ""},
		{"a:/data", "a:/data b:/data/sub", "/data/sub"},
		{"a:/data b:/data/sub", "a:/data", "/data/sub"},
		{"a:/data/sub", "b:/data", "/data/sub"},
		{"a:/data/sub b:/data", "a:/data/sub c:/data", "/data"},
		{"a:/data", "b:/other", ""},
	} {
		var got []string
		for _, found := range volumeChanges(parse(one.before), parse(one.after)) {
			if found.oldVolumeMoves {
				continue
			}
			got = append(got, found.instancePath)
		}
		if !slices.Equal(got, strings.Fields(one.want)) {
			t.Errorf("from %s to %s: %q, want %q", one.before, one.after, got, one.want)
		}
	}
}

func TestWhereAVolumeHidesAFolder(t *testing.T) {
	for _, c := range []struct{ folder, volume, newFolder, want string }{
		{"/data", "/data", "", "/data"},
		{"/data", "/data/sub", "", "/data/sub"},
		{"/data/sub", "/data", "", "/data/sub"},
		{"/data", "/data/sub", "/data", "/data/sub"},
		{"/data/sub", "/data", "/data/other", "/data/sub"},
		{"/data/sub", "/data", "/data/sub", ""},
		{"/data", "/database", "", ""},
	} {
		devices := map[string]map[string]string{"files": {"type": "disk", "source": "/srv", "path": c.newFolder}}
		if at, isHidden := hiddenPath(c.folder, c.volume, devices); isHidden != (c.want != "") || (isHidden && at != c.want) {
			t.Errorf("%+v: it hides %s: %t", c, at, isHidden)
		}
	}
}
