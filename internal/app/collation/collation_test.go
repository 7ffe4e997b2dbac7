package collation_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/collation"
)

func TestChangesDistribution(t *testing.T) {
	image := func(version string) map[string]string {
		major, _, _ := strings.Cut(version, ".")
		return map[string]string{"PG_MAJOR": major, "PG_VERSION": version}
	}
	for _, c := range []struct {
		name     string
		from, to map[string]string
		want     bool
	}{
		{"a patch", image("17.5-1.pgdg13+1"), image("17.6-2.pgdg13+1"), false},
		{"the new spelling of Debian 12", image("17.5-1.pgdg120+1"), image("17.6-1.pgdg12+1"), false},
		{"a patch on Alpine", image("17.5"), image("17.6"), false},
		{"the next Debian", image("17.6-1.pgdg12+1"), image("17.6-1.pgdg13+1"), true},
		{"to Alpine", image("14.19-1.pgdg13+1"), image("14.19"), true},
		{"from Alpine", image("14.19"), image("14.19-1.pgdg13+1"), true},
		{"a major upgrade, which has rebuilt the indexes", image("17.6-1.pgdg12+1"), image("18.1-1.pgdg13+1"), false},
		{"an old image without a version", map[string]string{"PG_MAJOR": "17"}, image("17.6-1.pgdg13+1"), false},
		{"a new image without a version", image("17.6-1.pgdg13+1"), map[string]string{"PG_MAJOR": "17"}, false},
	} {
		if got := collation.ChangesDistribution(c.from, c.to); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
