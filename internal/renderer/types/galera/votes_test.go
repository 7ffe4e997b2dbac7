package galera

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestWeightIsSeparatedFromTheOtherProviderOptions(t *testing.T) {
	for written, want := range map[string][2]string{
		"gcache.size=1G":                 {"gcache.size=1G", "1"},
		"pc.weight=2;gcache.size=1G":     {"gcache.size=1G", "2"},
		"gcache.size=1G; pc.weight = 3 ": {"gcache.size=1G; ", "3"},
	} {
		var a renderer.App
		a.Params = renderer.Params{"mariadb": map[string]any{"wsrep_provider_options": written}}
		if options, weight := providerOptions(a); [2]string{options, weight} != want {
			t.Errorf("%q: got the options %q and the weight %q", written, options, weight)
		}
	}
}
