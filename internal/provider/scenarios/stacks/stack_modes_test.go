package stacks_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestARehearsalHasNoWayIntoTheHomeNetwork(t *testing.T) {
	t.Parallel()
	s := RehearsingShop(t, "btrfs")
	s.Write("compose.yaml", WithKeys(WithKeys(ShopFile, "web", "network_mode: host"), "cron", "network_mode: service:web"))
	Says(t, s.Plan(s.Config).Diagnostics, "Invalid Compose project", "host_network = ")
	Mentions(t, s.Plan(With(s.Config, "host_network", Values{"parent": "enp9"})).Diagnostics, `"enp9" of device "eth1" does not exist`)
	bad := Values{"parent": "eth0", "addresses": Values{"web": "192.168.1.50"}}
	Says(t, s.Plan(With(s.Config, "host_network", bad)).Diagnostics, "Invalid address", "192.168.1.50/24")
	s.Config = With(s.Config, "host_network", Values{"parent": "eth0", "addresses": Values{"web": "192.168.1.50/24"}})
	s.Plan(s.Config).Expect(t, "services.web.home_address", "192.168.1.50")
	s.MustApply(s.Config)
	before, _ := s.Incus.Instance("shop-web")
	s.Expect("services.web.mac_address", before.Devices["eth1"]["hwaddr"])

	var copies sync.Map
	s.Incus.OnStart = func(i incus.Instance) error {
		if !strings.HasPrefix(i.Name, "sandbox-") {
			return nil
		}
		copies.Store(i.Config[app.KeyService], true)
		for name, device := range i.Devices {
			hasOtherParent := device["parent"] != "" && !strings.HasPrefix(device["parent"], "hl-sandb-")
			if hasOtherParent || device["type"] == "proxy" || strings.Contains(i.Config["raw.lxc"], "share.net = shop") {
				t.Errorf("%s has the device %s, or a live network", i.Name, name)
			}
		}
		return nil
	}
	s.MustApply(s.Tag("1.1.0"))
	if _, started := copies.Load("cron"); !started {
		t.Error("the sandbox lacks a service")
	}
	Says(t, s.Apply(With(s.Tag("2.0.0-bad"), "rollout", With(s.Config["rollout"].(Values), "rehearse", false))), "Rolled back", BadVersion)
	s.MustBeSettled(s.Tag("1.1.0"))
	s.Expect("services.web.mac_address", before.Devices["eth1"]["hwaddr"])
}

func TestAServiceFollowsTheOneWhoseNetworkItShares(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	file := func(release string) {
		s.Write("compose.yaml", `services:
  vpn: {image: "registry.example.net/web:1.0.0", restart: always, cap_add: [NET_ADMIN], environment: {RELEASE: `+release+`}}
  client: {image: "registry.example.net/web:1.0.0", restart: always, network_mode: "service:vpn"}`)
	}
	file("1")
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "could start before its tunnel is up")
	s.Config = Overriding(s.Config, "vpn", Values{"health": Values{"exec": Values{"command": []any{"healthy"}}}})
	s.MustApply(s.Config)
	file("2")
	s.Plan(s.Config).Expect(t, "rollout_plan.services.client", "restart")
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)
	own := Values{"vpn": Values{"devices": Values{"eth0": Values{"type": "nic"}}}}
	Says(t, s.Plan(With(s.Config, "overrides", own)).Diagnostics, "Duplicate device", "host_network")
}

func TestLabelsRouteWithoutARestartAndShowNoSecret(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write(".env", "TOKEN=hunter2-token\nDOMAIN=${TOKEN}.example")
	s.Write("compose.yaml", WithKeys(ShopFile, "web", "labels: ['traefik.http.routers.web.rule=Host(`${DOMAIN}`)']"))
	s.MustApply(s.Config)
	if _, failure := s.Routes(s.State); !strings.Contains(failure, "routers.web.rule has a value from") || strings.Contains(s.State.String(), "hunter2") {
		t.Errorf("%s\n%s", failure, s.State)
	}
	before, _ := s.Incus.Instance("shop-web")
	s.Write(".env", "DOMAIN=shop.example")
	routes, failure := s.Routes(s.Plan(s.Config).Planned)
	if !strings.Contains(routes.String(), "shop.example") || !strings.Contains(routes.String(), "http://shop-web:80") {
		t.Errorf("%s%s", routes, failure)
	}
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)
	if after, _ := s.Incus.Instance("shop-web"); !after.LastUsedAt.Equal(before.LastUsedAt) {
		t.Error("a label has restarted the service")
	}
	if routes, failure := s.Routes(s.Plan(s.Tag("1.1.0")).Planned); !routes.IsKnown() || failure != "" {
		t.Errorf("a new image makes the port of the file unknown: %s%s", routes, failure)
	}
}

func TestOnlyANewVolumeNeedsAFolderThatMustNotBeCreated(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	file := func(creates string) {
		s.Write("compose.yaml", `services:
  web: {image: "registry.example.net/web:1.0.0", restart: always, volumes: [{type: bind, source: ./a, target: /a, bind: {create_host_path: `+creates+`}}]}`)
	}
	file("false")
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "create_host_path is false")
	file("true")
	s.MustApply(s.Config)
	file("false")
	s.MustApply(s.Config)
}
