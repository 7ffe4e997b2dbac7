package traffic

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// bridge is a simulated Incus server with one network and one instance of another App.
type bridge struct {
	inventory.Incus
	network  incus.Network
	instance incus.Instance
}

func (b bridge) GetNetwork(context.Context, string) (*incus.Network, error) { return &b.network, nil }

func TestUnusableSharedAddressIsRefused(t *testing.T) {
	ranges := map[string]string{"ipv4.address": "10.0.0.1/24", "ipv4.dhcp.ranges": "10.0.0.2-10.0.0.4, 10.0.0.8-10.0.0.20"}
	for name, c := range map[string]struct {
		address string
		router  int
		network map[string]string
		words   string
	}{
		"NAT":                                {"10.0.0.9/24", 51, map[string]string{"ipv4.address": "10.0.0.1/24", "ipv4.nat": "true"}, "remove vrrp"},
		"the network's own address":          {"10.0.0.1/24", 51, map[string]string{"ipv4.address": "10.0.0.1/24"}, "own address"},
		"an address in a DHCP range":         {"10.0.0.9/24", 51, ranges, "in the DHCP range"},
		"DHCP without ranges":                {"10.0.0.9/24", 51, map[string]string{"ipv4.address": "10.0.0.1/24"}, "in the DHCP range"},
		"no DHCP":                            {"10.0.0.9/24", 51, map[string]string{"ipv4.address": "10.0.0.1/24", "ipv4.dhcp": "false"}, ""},
		"an address outside the DHCP ranges": {"10.0.0.7/24", 51, ranges, ""},
		"a bridge without addresses":         {"10.0.0.9/24", 51, map[string]string{"ipv4.address": "none"}, ""},
		"IPv6 on a network with IPv4 NAT":    {"fd00::9/64", 51, map[string]string{"ipv4.nat": "true", "ipv6.address": "none"}, ""},
		"the router ID of another App":       {"10.0.0.9/24", 7, nil, `router_id 7 is used by App "other"`},
		"the address of another App":         {"10.0.0.8/24", 51, nil, `is used by App "other"`},
	} {
		server := bridge{
			network: incus.Network{Name: "lan", Type: "bridge", Managed: true, Config: c.network},
			instance: incus.Instance{
				Name: "other-g0", Config: map[string]string{app.KeyApp: "other", app.KeyFloating: "10.0.0.8/24 7"},
				ExpandedDevices: map[string]map[string]string{"eth0": {"type": "nic", "network": "lan"}},
			},
		}
		check := func() ([]inventory.Problem, error) {
			return CheckFloating(t.Context(), server, inventory.Project{Instances: []incus.Instance{server.instance}}, "lb", "lan",
				renderer.Floating{Address: c.address, Router: c.router}, false)
		}
		problems, err := check()
		if err != nil || len(problems) > 1 || (len(problems) == 1) != (c.words != "") || len(problems) == 1 && !strings.Contains(problems[0].Err.Error(), c.words) {
			t.Errorf("%s: %v %v, want %q", name, problems, err, c.words)
		}
		server.instance.ExpandedDevices["eth0"]["network"] = "elsewhere"
		server.network.Config = nil
		if problems, err := check(); err != nil || len(problems) > 0 {
			t.Errorf("%s, with the other App on another network: %v %v", name, problems, err)
		}
	}
}

// While another App changes its router ID from 51 to 7, its instances have different router IDs.
func TestRouterIDOfAnyInstanceIsInUse(t *testing.T) {
	other := func(name, floating string) incus.Instance {
		return incus.Instance{Name: name, Config: map[string]string{app.KeyApp: "other", app.KeyFloating: floating},
			ExpandedDevices: map[string]map[string]string{"eth0": {"type": "nic", "network": "lan"}}}
	}
	server := bridge{network: incus.Network{Name: "lan", Type: "bridge", Managed: true}}
	others := []incus.Instance{other("other-0-g0", "10.0.0.8/24 51"), other("other-0-g1", "10.0.0.8/24 7")}
	problems, err := CheckFloating(t.Context(), server, inventory.Project{Instances: others}, "lb", "lan",
		renderer.Floating{Address: "10.0.0.9/24", Router: 7}, false)
	if err != nil || len(problems) != 1 {
		t.Errorf("%v %v, want an error that router_id 7 is in use", problems, err)
	}
}
