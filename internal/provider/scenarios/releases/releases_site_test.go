package releases_test

import (
	"net/netip"
	"slices"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestEarlierNetworkKeepsItsAddressesAndDockersSocketItsClients(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithNetworks, "site.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		for _, name := range []string{"front", "back", "board"} {
			resources[name].MustStayAsItIs(name)
		}

		before := w.Incus.Instances()
		addressOf := func(instance string) netip.Addr {
			i, _ := w.Incus.Instance(instance)
			return inventory.FixedAddress(i.Devices)
		}
		used := []netip.Addr{addressOf("front-0-g1"), addressOf("front-1-g1"), addressOf("back")}

		upgradeAgent(resources["home"])
		resources["site"].Repairs(resources["site"].Arguments())
		w.HasReplacedOnlyAgentsAndLinks(before)
		resources["board"].MustStayAsItIs("board")

		front := resources["front"]
		front.MustApply(With(front.Arguments(), "environment", Values{"A": "1"}))
		for _, instance := range []string{"front-0-g2", "front-1-g2"} {
			if address := addressOf(instance); !address.IsValid() || slices.Contains(used, address) {
				t.Errorf("%s has the address %s, and the release has given out %v", instance, address, used)
			}
		}
	})
}
