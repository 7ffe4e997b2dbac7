package releases_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func staticServices(w *World) (names []string) {
	for _, i := range w.Incus.Instances() {
		if inventory.HasStaticAddress(i.Devices) {
			names = append(names, i.Name)
		}
	}
	return names
}

func TestEarlierStackLeavesDHCPAsAWhole(t *testing.T) {
	t.Parallel()
	all := []string{"shop-db-main", "shop-migrate", "shop-vault", "shop-web"}
	for name, c := range map[string]struct {
		change Values
		static []string
	}{
		"in place":             {Values{"on_failure": "keep"}, nil},
		"to a restore point":   {Values{"restore_point": "shop-g0", "overrides": nil}, nil},
		"with a restore point": {Values{"secrets_wo_version": 2, "overrides": nil}, all},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, resources := Replay(t, "testdata/releases/025ea623/containers.json")
			w.EndsAtOnce("shop-migrate")
			shop := resources["shop"]
			shop.MustNot("refresh", shop.Refresh())
			config := shop.Arguments()
			maps.Copy(config, c.change)
			if c.change["restore_point"] != nil {
				config = With(config, "variables", Values{"TAG": "1", "REGISTRY": At(shop.State, "variables.REGISTRY")})
			}
			before := w.Incus.Instances()

			shop.MustApply(config)
			if got := staticServices(w); !slices.Equal(got, c.static) {
				t.Errorf("%v have static addresses, want %v", got, c.static)
			}
			for _, was := range slices.DeleteFunc(before, func(i incus.Instance) bool { return !strings.HasPrefix(i.Name, "shop-") }) {
				if is, _ := w.Incus.Instance(was.Name); inventory.FixedAddress(is.Devices) != inventory.FixedAddress(was.Devices) {
					t.Errorf("%s has changed from %v to %v", was.Name, was.Devices["eth0"], is.Devices["eth0"])
				}
			}
			if mode := w.BridgeOf("shop-web").Config["dns.mode"]; (mode == "dynamic") != (c.static != nil) {
				t.Errorf("dns.mode is %q", mode)
			}
		})
	}
}
