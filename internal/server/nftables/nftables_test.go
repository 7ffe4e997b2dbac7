package nftables_test

import (
	"cmp"
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
)

// server has the chains of each instance's node. The key "project" changes the project.
type server map[string]string

func (s server) Project() string { return cmp.Or(s["project"], "home") }

func (server) GetServer(context.Context) (*incus.Server, error) {
	return &incus.Server{Environment: incus.Environment{Firewall: "nftables"}}, nil
}

func (server) GetNetwork(_ context.Context, name string) (*incus.Network, error) {
	config := map[string]map[string]string{
		"hl-shop": {app.KeyStack: "shop"}, "hl-site": {app.KeyNetwork: "hl-site"}, "incusbr0": {}, "bare": {"ipv4.firewall": "false"}, "ovn": {},
	}[name]
	config["ipv4.address"] = "192.0.2.1/24"
	return &incus.Network{Name: name, Type: cmp.Or(map[string]string{"ovn": "ovn"}[name], "bridge"), Config: config}, nil
}

func (s server) GetInstanceLog(_ context.Context, name, _ string) (string, error) {
	if chains, isWritten := s[name]; isWritten {
		return chains, nil
	}
	return "", incus.ErrNotFound
}

func TestWhichRulesANodeHasLost(t *testing.T) {
	t.Parallel()
	instance := func(name, node, network string, reports bool) incus.Instance {
		raw := incus.Instance{Name: name, Location: node, Status: incus.StatusRunning}
		raw.Config = map[string]string{app.KeyApp: name}
		raw.ExpandedDevices = map[string]map[string]string{"eth0": {"network": network}, "root": {"type": "disk"}}
		if reports {
			raw.Config[renderer.RawLXCKey] = nftables.LogFolder
			raw.Devices = map[string]map[string]string{
				"port": {"type": "proxy", "nat": "true"}, "relay": {"type": "proxy"}, "odd": {"type": "none", "nat": "true"},
			}
		}
		return raw
	}
	stopped := instance("off", "m2", "hl-shop", true)
	stopped.Status = incus.StatusStopped
	instances := []incus.Instance{
		instance("web", "m1", "hl-shop", true), instance("db", "m1", "incusbr0", false), instance("a", "m1", "bare", false),
		instance("b", "m1", "ovn", false), instance("edge", "m2", "hl-site", true), instance("c", "m3", "hl-shop", false), stopped,
	}
	const ofM1, ofM2 = "fwd.hl-shop fwd.incusbr0 prert.home_web.port", "fwd.hl-shop fwd.hl-site prert.home_edge.port"

	for name, c := range map[string]struct {
		chains server
		want   string
	}{
		"none":               {server{"web": ofM1, "edge": ofM2}, ""},
		"default project":    {server{"project": "default", "web": "fwd.hl-shop fwd.incusbr0 prert.web.port"}, ""},
		"no list yet":        {server{}, ""},
		"a flush":            {server{"web": "", "edge": ofM2}, "m1:web:web m1:shop:hl-shop m1::incusbr0"},
		"on the other node":  {server{"web": ofM1, "edge": ""}, "m2:edge:edge m2:shop:hl-shop m2:network.hl-site:hl-site"},
		"a restart of Incus": {server{"web": "fwd.hl-shop fwd.incusbr0", "edge": ofM2}, "m1:web:web"},
	} {
		lost, err := nftables.Find(t.Context(), c.chains, instances)
		var got []string
		for _, l := range lost {
			got = append(got, l.Node+":"+l.Owner+":"+l.Instance+cmp.Or(l.Bridge, &incus.Network{}).Name)
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}
