package preflight

import (
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestPathsThatGetAnotherVolume(t *testing.T) {
	parse := func(text string) (all []mounted) {
		for _, one := range strings.Fields(text) {
			name, at, _ := strings.Cut(one, ":")
			all = append(all, mounted{name, at, incus.FileTree{Volume: name}})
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
	} {
		var got []string
		for _, found := range takeovers(parse(one.before), parse(one.after)) {
			if found.isSetAside {
				continue
			}
			got = append(got, found.at)
		}
		if !slices.Equal(got, strings.Fields(one.want)) {
			t.Errorf("from %s to %s: %q, want %q", one.before, one.after, got, one.want)
		}
	}
}
