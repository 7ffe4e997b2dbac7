package provider_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// withKeys gives more keys to a service of the shop.
func withKeys(file, service, keys string) string {
	return strings.Replace(file, "  "+service+":\n", "  "+service+":\n    "+strings.ReplaceAll(keys, "\n", "\n    ")+"\n", 1)
}

func TestARehearsalHasNoWayIntoTheHomeNetwork(t *testing.T) {
	t.Parallel()
	s := rehearsingShop(t, "btrfs")
	s.write("compose.yaml", withKeys(withKeys(shopFile, "web", "network_mode: host"), "cron", "network_mode: service:web"))
	says(t, s.plan(s.config).diagnostics, "Invalid Compose project", "host_network = ")
	mentions(t, s.plan(with(s.config, "host_network", values{"parent": "enp9"})).diagnostics, `"enp9" of device "eth1" does not exist`)
	bad := values{"parent": "eth0", "addresses": values{"web": "192.168.1.50"}}
	says(t, s.plan(with(s.config, "host_network", bad)).diagnostics, "Invalid address", "192.168.1.50/24")
	s.config = with(s.config, "host_network", values{"parent": "eth0", "addresses": values{"web": "192.168.1.50/24"}})
	s.plan(s.config).expect(t, "services.web.home_address", "192.168.1.50")
	s.mustApply(s.config)
	before, _ := s.incus.Instance("shop-web")
	s.expect("services.web.mac_address", before.Devices["eth1"]["hwaddr"])

	var copies sync.Map
	s.incus.OnStart = func(i incus.Instance) error {
		if !strings.HasPrefix(i.Name, "sandbox-") {
			return nil
		}
		copies.Store(i.Config[app.KeyService], true)
		for name, device := range i.Devices {
			if device["parent"] != "" || device["type"] == "proxy" || strings.Contains(i.Config["raw.lxc"], "share.net = shop") {
				t.Errorf("%s has the device %s, or a live network", i.Name, name)
			}
		}
		return nil
	}
	updated := s.apply(s.tag("1.1.0"))
	s.mustNot("update", updated)
	mentions(t, updated, "Rehearsal passed")
	if _, started := copies.Load("cron"); !started {
		t.Error("the sandbox lacks a service")
	}
	says(t, s.apply(with(s.tag("2.0.0-bad"), "rollout", with(s.config["rollout"].(values), "rehearse", false))), "Rolled back", badVersion)
	s.mustBeSettled(s.tag("1.1.0"))
	s.expect("services.web.mac_address", before.Devices["eth1"]["hwaddr"])
}

func TestAServiceFollowsTheOneWhoseNetworkItShares(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	file := func(release string) {
		s.write("compose.yaml", `services:
  vpn: {image: "registry.example.net/web:1.0.0", restart: always, cap_add: [NET_ADMIN], environment: {RELEASE: `+release+`}}
  client: {image: "registry.example.net/web:1.0.0", restart: always, network_mode: "service:vpn"}`)
	}
	file("1")
	mentions(t, s.plan(s.config).diagnostics, "VPN without a health check")
	s.mustApply(s.config)
	file("2")
	s.plan(s.config).expect(t, "rollout_plan.services.client", "restart")
	s.mustApply(s.config)
	s.mustBeSettled(s.config)
	own := values{"vpn": values{"devices": values{"eth0": values{"type": "nic"}}}}
	says(t, s.plan(with(s.config, "overrides", own)).diagnostics, "Duplicate device", "host_network")
}

// routes calls traefik_config with the services in a state or a plan.
func (s *shop) routes(of tftypes.Value) (tftypes.Value, string) {
	var attributes map[string]tftypes.Value
	s.must(of.As(&attributes))
	services := attributes["services"]
	stacks := tftypes.NewValue(tftypes.Object{AttributeTypes: map[string]tftypes.Type{"shop": services.Type()}}, map[string]tftypes.Value{"shop": services})
	resp, err := s.server.CallFunction(s.t.Context(), &tfprotov6.CallFunctionRequest{Name: "traefik_config", Arguments: []*tfprotov6.DynamicValue{
		s.dynamic(tftypes.DynamicPseudoType, stacks), s.dynamic(tftypes.Bool, tftypes.NewValue(tftypes.Bool, true)),
	}})
	s.must(err)
	if resp.Error != nil {
		return tftypes.Value{}, resp.Error.Text
	}
	return s.decode(tftypes.String, resp.Result), ""
}

func TestLabelsRouteWithoutARestartAndShowNoSecret(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write(".env", "TOKEN=hunter2-token\nDOMAIN=${TOKEN}.example")
	s.write("compose.yaml", withKeys(shopFile, "web", "labels: ['traefik.http.routers.web.rule=Host(`${DOMAIN}`)']"))
	s.mustApply(s.config)
	if _, failure := s.routes(s.state); !strings.Contains(failure, "routers.web.rule has a value from") || strings.Contains(s.state.String(), "hunter2") {
		t.Errorf("%s\n%s", failure, s.state)
	}
	before, _ := s.incus.Instance("shop-web")
	s.write(".env", "DOMAIN=shop.example")
	s.mustBeSettled(s.config) // the state comes from a release that has withheld each domain
	s.config = with(s.config, "follow_tags_retry", "labels")
	routes, failure := s.routes(s.plan(s.config).planned)
	if !strings.Contains(routes.String(), "shop.example") || !strings.Contains(routes.String(), "http://shop-web:80") {
		t.Errorf("%s%s", routes, failure)
	}
	s.mustApply(s.config)
	s.mustBeSettled(s.config)
	if after, _ := s.incus.Instance("shop-web"); !after.LastUsedAt.Equal(before.LastUsedAt) {
		t.Error("a label has restarted the service")
	}
	if routes, failure := s.routes(s.plan(s.tag("1.1.0")).planned); routes.IsKnown() && failure == "" {
		t.Errorf("the port of a new image is known: %s", routes)
	}
}

func TestOnlyANewVolumeNeedsAFolderThatMustNotBeCreated(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	file := func(creates string) {
		s.write("compose.yaml", `services:
  web: {image: "registry.example.net/web:1.0.0", restart: always, volumes: [{type: bind, source: ./a, target: /a, bind: {create_host_path: `+creates+`}}]}`)
	}
	file("false")
	says(t, s.plan(s.config).diagnostics, "Change refused", "create_host_path is false")
	file("true")
	s.mustApply(s.config)
	file("false")
	s.mustApply(s.config)
}
