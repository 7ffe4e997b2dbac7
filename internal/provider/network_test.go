package provider_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

const networkType = "homelabops_network"

// siteNetwork has the pool 10.77.0.8 to 10.77.0.59.
var siteNetwork = values{"name": "site", "subnet": "10.77.0.0/26"}

func (w *world) network() *testResource {
	return &testResource{world: w, kind: networkType, state: tftypes.NewValue(w.schema.ResourceSchemas[networkType].ValueType(), nil)}
}

func newSite(t *testing.T, options ...incustest.Option) *testResource {
	t.Helper()
	site := newWorld(t, options...).network()
	site.mustApply(siteNetwork)
	return site
}

// onSite returns an App on that network.
func onSite(name string, replicas int, changes ...values) values {
	rollout := values{"min_healthy_time": "1s", "settle_time": "0s"}
	return web(append([]values{{"name": name, "replicas": replicas, "network": "site", "endpoint": nil, "rollout": rollout}}, changes...)...)
}

var withLocalData = values{
	"type": "generic-stateful", "volumes": values{"data": values{"path": "/data", "local": true, "local_reason": "one instance"}},
}

func withAddress(address string) values {
	nic := values{"type": "nic", "network": "site", "name": "eth0", "ipv4.address": address}
	return values{"network": nil, "devices": values{"eth0": nic}}
}

// hasDistinctAddresses fails unless each running instance of an App has the address that its device asks for, and has it alone. It returns them.
func (w *world) hasDistinctAddresses() map[string]netip.Addr {
	w.t.Helper()
	all, holders := map[string]netip.Addr{}, map[netip.Addr]string{}
	for _, i := range w.incus.Instances() {
		if i.Config[app.KeyLink] != "" || !i.Running() {
			continue
		}
		address := inventory.FixedAddress(i.Devices)
		if got := w.incus.Address(i.Name); got != address.String() || holders[address] != "" {
			w.t.Errorf("%s has the address %s. It should have %s, which %q has", i.Name, got, address, holders[address])
		}
		all[i.Name], holders[address] = address, i.Name
	}
	return all
}

// repairs fails unless a refresh finds drift, and an apply ends it.
func (r *testResource) repairs(config values) {
	r.t.Helper()
	r.mustNot("refresh", r.refresh())
	r.expect("status", "drifted")
	r.mustApply(config)
	r.mustBeSettled(config)
}

func TestLifeOfANetwork(t *testing.T) {
	t.Parallel()
	for links, options := range map[string][]incustest.Option{"": nil, "site-link-m1 site-link-m2 site-link-m3": homeCluster} {
		site := newSite(t, options...)
		site.mustBeSettled(siteNetwork)
		site.has(strings.Fields(links)...)

		shop, notes := site.app(), site.app()
		shop.mustApply(onSite("shop", 3))
		notes.mustApply(onSite("notes", 1, withLocalData))
		before := site.hasDistinctAddresses()["notes"]
		says(t, notes.apply(onSite("notes", 1, withLocalData, values{"image": "web/2.0.0-bad"})), "Rolled back", badVersion)
		for r, config := range map[*testResource]values{shop: onSite("shop", 3), notes: onSite("notes", 1, withLocalData)} {
			r.mustApply(with(config, "image", "web/1.1.0"))
			r.mustBeSettled(with(config, "image", "web/1.1.0"))
		}
		if after := site.hasDistinctAddresses()["notes"]; after != before {
			t.Errorf("a recreate has changed the address from %s to %s", before, after)
		}

		imported := site.network()
		imported.mustNot("import", imported.importBy("site", nil))
		imported.mustPlanNothing("the imported network", values{"name": "site"})
		says(t, site.network().importBy(incustest.DefaultNetwork, nil), "Network not found")

		says(t, site.destroy(), "Change refused", "these still use it: notes, shop-0-g1")
		site.configure(values{})
		says(t, site.plan(with(siteNetwork, "subnet", "10.78.0.0/24")).diagnostics, "Change refused", `Keep subnet = "10.77.0.0/26"`)
		site.configure(values{})
		warns(t, site.plan(with(siteNetwork, "name", "other")).diagnostics, "Network is in use", "create_before_destroy")
		site.configure(values{})
		site.mustNot("replace", site.replace(siteNetwork))
		site.mustApply(with(siteNetwork, "encrypted", false))
		site.mustBeSettled(with(siteNetwork, "encrypted", false))

		shop.mustNot("destroy", shop.destroy())
		notes.mustNot("destroy", notes.destroy())
		site.mustApply(with(siteNetwork, "subnet", "10.78.0.0/24"))
		site.mustBeSettled(with(siteNetwork, "subnet", "10.78.0.0/24"))
		site.mustNot("destroy", site.destroy())
		site.has()
		if _, left := site.incus.Network("site"); left || len(site.incus.Profiles("default")) != 1 {
			t.Errorf("the bridge or a profile is left: %v", site.incus.Profiles("default"))
		}
	}
}

func TestNetworkRefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	site := newSite(t, homeCluster...)
	for _, c := range []struct{ name, subnet, title, text string }{
		{"a", "10.78.0.0/24", "Invalid name", "Use 2 to 15"},
		{"other", "10.78.0.1/24", "Invalid subnet", `Write "10.78.0.0/24"`},
		{"other", "10.78.0.0/16", "Invalid subnet", "from /23 to /26"},
		{"other", "fd00::/24", "Invalid subnet", "not an IPv4 subnet"},
		{"other", "10.77.0.0/24", "Change refused", "overlaps network site"},
		{incustest.DefaultNetwork, "10.78.0.0/24", "Name in use", "no homelabops_network"},
	} {
		says(t, site.network().apply(values{"name": c.name, "subnet": c.subnet}), c.title, c.text)
	}

	dns := site.app()
	onNode := func(node string) values {
		return onSite("dns", 1, withAddress("10.77.0.8"), values{"replicas": "per-node", "nodes": []any{node}})
	}
	dns.mustApply(onNode("m1"))
	says(t, dns.plan(onNode("m2")).diagnostics, "Change refused", "would all have the address 10.77.0.8")
	site.app().mustApply(onSite("shop", 2))
	site.hasDistinctAddresses()

	site.configure(values{})
	second := values{"network": nil, "devices": values{"eth1": values{"type": "nic", "network": "site"}}}
	for text, config := range map[string]values{
		"dns has the address 10.77.0.8":      onSite("other", 1, withAddress("10.77.0.8")),
		"address in 10.77.0.8-10.77.0.59":    onSite("other", 1, withAddress("10.77.0.2")),
		"49 free addresses of 52":            onSite("other", 50),
		`Set network = "site" instead of th`: onSite("other", 1, second),
	} {
		says(t, site.app().plan(config).diagnostics, "Change refused", text)
	}

	site.incus.CutOff = "m2"
	says(t, site.network().apply(values{"name": "other"}), "Apply failed", "allow the UDP ports", "The network was not created")
	if _, left := site.incus.Network("other"); left {
		t.Error("the failed creation has left its bridge")
	}
}

func TestNetworkOutlivesFaultsOfItsNodes(t *testing.T) {
	t.Parallel()
	site := newSite(t, homeCluster...)
	shop := site.app()
	shop.mustApply(onSite("shop", 3))
	dns, pinned := site.app(), onSite("dns", 1, withAddress("10.77.0.59"), values{"deployment_mode": "standalone"})
	dns.mustApply(pinned)

	t.Log("a node is off")
	site.incus.OfflineMember("m3")
	site.mustBeSettled(siteNetwork)
	shop.mustNot("refresh", shop.refresh())
	for _, image := range []string{"web/1.1.0", "web/1.0.0"} {
		shop.mustApply(onSite("shop", 3, values{"image": image}))
	}
	site.app().mustApply(onSite("late", 2))
	dns.mustNot("replace", dns.replace(pinned))
	says(t, site.app().plan(onSite("many", 44)).diagnostics, "Change refused", "42 free addresses", "Bring m3 back")
	says(t, site.plan(with(siteNetwork, "encrypted", false)).diagnostics, "Change refused", "needs all nodes, but m3 is offline")
	site.incus.BootMember("m3")
	site.mustBeSettled(siteNetwork)
	site.hasDistinctAddresses()

	t.Log("a node joins")
	site.incus.JoinMember("m4")
	says(t, site.app().apply(onSite("wide", 4)), "Change refused", "no link on node m4")
	site.repairs(siteNetwork)
	site.app().mustApply(onSite("wide", 4))

	t.Log("a link stays down, and the ledger is lost")
	site.setStatus("site-link-m2", "Stopped")
	site.repairs(siteNetwork)
	site.must(site.incus.Client(t).DeleteProfile(t.Context(), addresses.ProfileName("site")))
	site.configure(values{})
	says(t, site.app().plan(onSite("last", 1)).diagnostics, "Change refused", "Apply its homelabops_network first")
	site.repairs(siteNetwork)
	site.app().mustApply(onSite("last", 1))
	site.hasDistinctAddresses()
}

// The second apply comes between the ledger and the instance of the first, and the turn is at the address that the first has got.
func TestTwoAppliesNeverGetTheSameAddress(t *testing.T) {
	t.Parallel()
	site := newSite(t, homeCluster...)
	site.incus.Meanwhile(1, incustest.To("POST", "/1.0/instances"), func(context.Context) bool {
		site.restartTurn()
		other := *site.world
		other.serve(site.options)
		other.configure(values{})
		other.app().mustApply(onSite("second", 3))
		return true
	})

	site.app().mustApply(onSite("first", 1))
	if all := site.hasDistinctAddresses(); len(all) != 4 {
		t.Errorf("the instances are %v, want four", all)
	}
}

func TestMonitorReportsLinksAndAFullNetwork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, homeCluster...)
		time.Sleep(time.Until(s.clock.Now())) // the server has the time of the bubble
		s.runningOffsite(backuptest.NewRepository())
		site := s.network()
		site.mustApply(siteNetwork)
		w := &watchedShop{shop: s, watcher: s.monitor(), ear: &listener{world: s.world}}
		w.agents.Receivers = w.ear
		w.watcher.mustApply(homeMonitor)
		w.hears()

		w.setStatus("site-link-m2", "Stopped")
		w.incus.JoinMember("m4")
		reports := strings.Join(w.ear.listen(7*time.Minute), "\n")
		for _, want := range []string{"site-link-m2 is stopped", "network site has no link on node m4"} {
			if !strings.Contains(reports, want) {
				t.Errorf("the reports lack %q:\n%s", want, reports)
			}
		}
		site.repairs(siteNetwork)
		w.ear.listen(3 * time.Minute)

		w.app().mustApply(onSite("many", 47))
		w.hears("network site is nearly full")
	})
}

func TestVRRPOnASecondInterfaceIgnoresTheNATOfTheFirst(t *testing.T) {
	t.Parallel()
	site := newSite(t, homeCluster...)
	edge := func(device string) values {
		vrrp := values{"router_id": 1, "prefix_length": 24, "interface": device}
		return onSite("edge", 2, values{
			"type": "haproxy", "params": values{"config": "frontend a\n  bind :80\n"},
			"devices":  values{"eth1": values{"type": "nic", "nictype": "macvlan", "parent": "eth0", "name": "eth1"}},
			"endpoint": values{"listen_address": "192.168.1.12", "ports": []any{values{"listen": 80}}, "vrrp": vrrp},
		})
	}
	says(t, site.app().plan(edge("eth0")).diagnostics, "Change refused", "uses NAT", "name it in vrrp.interface")
	site.mustNot("plan", site.app().plan(edge("eth1")).diagnostics)
}

func TestPlanNamesWeakPointsOfAPlacement(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("manager", "m1", "m2"))
	warns(t, s.plan(s.config).diagnostics, "Several manager nodes", "fits m1, m2")

	database := values{
		"name": "db", "type": "postgres", "image": "web/1.0.0", "version": "17.6", "replicas": 2, "upstreams": values{"dcs": values{"app": "dcs"}},
		"secrets_wo": values{"superuser": "secret-1", "replication": "secret-2"}, "secrets_wo_version": 1,
	}
	warns(t, s.app().plan(database).diagnostics, "No standby after a failure", "Three replicas keep a standby")
	warns(t, s.app().plan(with(database, "params", values{"synchronous_strict": true})).diagnostics, "all writes stop")
}

func TestKilledCreationOfANetworkIsContinued(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *testResource { return newWorld(t, homeCluster...).network() }
	afterEachWrite(t, 4, setUp, func(site *testResource, write int) bool {
		if !site.killedAt(write, siteNetwork) {
			return true
		}
		site.mustApply(siteNetwork)
		site.mustBeSettled(siteNetwork)
		site.has("site-link-m1", "site-link-m2", "site-link-m3")
		return false
	})
}

// After each kill, another App takes the first addresses that are free.
func TestKilledUpdateKeepsItsAddresses(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]values{
		"blue-green": onSite("shop", 2), "recreate": onSite("shop", 1, withLocalData), "stable name": onSite("shop", 1, values{"stable_name": true}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			setUp := func(t *testing.T) *testResource {
				shop := newSite(t, homeCluster...).app()
				shop.mustApply(config)
				return shop
			}
			afterEachWrite(t, 3, setUp, func(shop *testResource, write int) bool {
				next, before := with(config, "image", "web/1.1.0"), shop.hasDistinctAddresses()
				if !shop.killedAt(write, next) {
					return true
				}
				shop.restartTurn()
				shop.app().mustApply(onSite("other", 3))

				shop.mustNot("refresh", shop.refresh())
				shop.mustApply(next)
				shop.mustBeSettled(next)
				if after := shop.hasDistinctAddresses(); name == "recreate" && after["shop"] != before["shop"] {
					shop.t.Errorf("the address has changed from %s to %s", before["shop"], after["shop"])
				}
				return false
			})
		})
	}
}

// restartTurn lets the ledger begin with its first address again.
func (w *world) restartTurn() {
	w.t.Helper()
	client := w.incus.Client(w.t)
	ledger, err := addresses.Read(w.t.Context(), client, "site")
	w.must(err)
	ledger.Last = netip.Addr{}
	w.must(ledger.Write(w.t.Context(), client))
}

func TestAppsThatCannotReachEachOther(t *testing.T) {
	t.Parallel()
	const title, cure = "Apps can't reach each other", "network = homelabops_network.apps.name"
	w := newWorld(t, append([]incustest.Option{incustest.WithNetwork("incusbr9", "bridge", "10.9.0.1/24"), stackIncus}, homeCluster...)...)
	on := func(network, name string, replicas int, changes ...values) values {
		return with(onSite(name, replicas, changes...), "network", network)
	}
	uses := values{"upstreams": values{"backend": values{"app": "shop"}}}
	pinned := values{"deployment_mode": "standalone"}

	for what, c := range map[string]struct {
		upstream, client values
		want             string
	}{
		"on any node":              {on("incusbr9", "shop", 3), on("incusbr9", "client", 1, uses), "Change refused"},
		"from a network":           {on("incusbr9", "shop", 3), on("site", "client", 1, uses), "Change refused"},
		"perhaps through its port": {on("incusbr9", "shop", 3, values{"ports": []any{"8080:80"}}), on("incusbr9", "client", 1, uses), title},
		"on the same node":         {on("incusbr9", "shop", 3, pinned), on("incusbr9", "client", 1, uses, pinned), ""},
		"on a bridge that spans":   {on(incustest.DefaultNetwork, "shop", 3), on("incusbr9", "client", 1, uses), ""},
		"on a planned network":     {on("site", "shop", 3), on("site", "client", 1, uses), ""},
	} {
		w.configure(values{})
		w.mustNot("plan", w.network().plan(siteNetwork).diagnostics)
		w.mustNot("plan", w.app().plan(c.upstream).diagnostics)
		said := texts(w.app().plan(c.client).diagnostics)
		if strings.Contains(said, cure) != (c.want != "") || !strings.Contains(said, c.want) || strings.Contains(said, "Missing on the server") {
			t.Errorf("%s: want %q, but the plan says:\n%s", what, c.want, said)
		}
	}
	w.mustNot("plan", w.app().plan(on("site", "shop", 3)).diagnostics)
	says(t, w.app().plan(on("incusbr9", "client", 1, uses)).diagnostics, "Change refused", "it is not on network site")
	etcd := on("incusbr9", "dcs", 3, values{"type": "etcd", "health": nil, "environment": nil})
	says(t, w.app().plan(etcd).diagnostics, "Change refused", "its replicas can't reach each other", cure)

	t.Log("deployed Apps get a warning, until they follow it")
	server := w.incus.Client(t)
	w.must(server.PatchNetwork(t.Context(), "incusbr9", map[string]string{"tunnel.lan.protocol": "vxlan"}))
	shop, client := w.app(), w.app()
	shop.mustApply(on("incusbr9", "shop", 3))
	client.mustApply(on("incusbr9", "client", 1, uses))
	w.must(server.PatchNetwork(t.Context(), "incusbr9", map[string]string{"tunnel.lan.protocol": ""}))
	w.pass(time.Minute)
	warns(t, client.plan(on("incusbr9", "client", 1, uses)).diagnostics, title, cure)
	client.appliesWith(on("incusbr9", "client", 2, uses), title, cure)
	client.mustNot("replace", client.replace(on("incusbr9", "client", 2, uses)))

	w.network().mustApply(siteNetwork)
	shop.mustApply(onSite("shop", 3))
	warns(t, client.plan(on("incusbr9", "client", 3, uses)).diagnostics, title, "it is not on network site")
	client.appliesWithout(onSite("client", 2, uses), title)
}
