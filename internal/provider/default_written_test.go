package provider_test

import (
	"cmp"
	"maps"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestExplicitDefaultKeepsTheInstance(t *testing.T) {
	t.Parallel()
	nic := func(ipv6, mac string) Values {
		return Values{"devices": Values{"eth0": Values{"type": "nic", "network": "incusbr0", "name": "eth0", "ipv6.address": ipv6, "hwaddr": mac}}}
	}
	data := Values{"volumes": Values{"data": Values{"path": "/data"}}}
	for name, change := range map[string]struct{ short, written Values }{
		"pool of a volume":    {data, Values{"volumes": Values{"data": Values{"path": "/data", "pool": "default"}}}},
		"network":             {data, Values{"volumes": data["volumes"], "network": "incusbr0"}},
		"storage_pool":        {data, Values{"volumes": data["volumes"], "storage_pool": "default"}},
		"notation of devices": {nic("2001:DB8::0020", "10:66:6A:00:00:14"), nic("2001:db8::20", "10:66:6a:00:00:14")},
	} {
		for _, kind := range []string{AppType, MachineType} {
			t.Run(name+", "+kind, func(t *testing.T) {
				w := NewWorld(t)
				r, config := w.App(), Web(Values{"replicas": 1, "endpoint": nil})
				if kind == MachineType {
					r, config = w.Machine(), Nas(Probed)
				}
				first := ""
				for _, arguments := range []Values{change.short, change.written, change.short} {
					config := maps.Clone(config)
					maps.Copy(config, arguments)
					r.MustApply(config)
					i, _ := w.Incus.Instance(w.Incus.Names()[0])
					if first = cmp.Or(first, i.Config["volatile.uuid"]); i.Config["volatile.uuid"] != first {
						t.Errorf("%v replaced the instance with %s", arguments, i.Name)
					}
					r.MustBeSettled(config)
				}
			})
		}
	}
}

func TestRemovingANonDefaultNetworkReplacesTheInstance(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithNetwork("lan", "bridge", "10.98.0.1/24"))
	r, config := w.App(), Web(Values{"replicas": 1, "endpoint": nil})
	r.MustApply(With(config, "network", "lan"))
	r.Plan(config).Expect(t, "instances.0.instance", "web-g1")
}

func TestRefusedChangeNamesTheDifference(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, config := w.App(), Web(Values{"replicas": 1, "endpoint": nil, "volumes": Values{"data": Values{"path": "/data"}}})
	r.MustApply(config)
	Says(t, r.Plan(With(config, "environment", Values{"LOG": "debug"})).Diagnostics, "Change refused", "environment.LOG changed", "would stop web,")
	Says(t, r.Plan(With(config, "image", "web/1.1.0")).Diagnostics, "Change refused", "image changed", "would stop web,")
}
