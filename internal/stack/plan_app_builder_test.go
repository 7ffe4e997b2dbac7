package stack

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

func TestVersionInOverridesYieldsToTheTagUnlessAnEarlierReleaseHasStoredIt(t *testing.T) {
	for name, c := range map[string]struct{ inTag, imageBefore, versionBefore, want string }{
		"the tag has none":            {"", "web", "", "6"},
		"the tag has one":             {"6.1.0", "web", "6.1.0", "6.1.0"},
		"as 5d182c05 has deployed it": {"6.1.0", "web", "6", "6"},
		"its image changes":           {"7.0.0", "other", "6", "7.0.0"},
	} {
		var s compose.Service
		s.Name = "web"
		s.App.Image = "web"
		s.App.Version = c.inTag
		before := &Service{summary: summary{Image: c.imageBefore, Version: c.versionBefore}}
		b := appBuilder{Arguments: Arguments{Overrides: map[string]Override{"web": {Version: "6"}}}, existingServices: Services{s.App.Name: before}}

		if got := b.versionOf(s); got != c.want {
			t.Errorf("%s: the version is %q, want %q", name, got, c.want)
		}
	}
}
