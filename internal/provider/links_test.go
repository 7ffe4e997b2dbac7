package provider_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// TestEditorsCanFollowTheLinksInDescriptions needs whole addresses. The tests in internal/test/docs check where they point.
func TestEditorsCanFollowTheLinksInDescriptions(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	schema, err := json.Marshal(w.Schema)
	w.Must(err)
	links := regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(string(schema), -1)
	if len(links) == 0 {
		t.Fatal("the schema has no links")
	}
	for _, link := range links {
		if !strings.HasPrefix(link[1], "https://") {
			t.Errorf("an editor can't follow the link to %s: write it as ../guides/PAGE.md", link[1])
		}
	}
}
