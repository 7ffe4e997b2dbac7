package clusters_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// siteNetwork has the pool 10.77.0.8 to 10.77.0.59.
var siteNetwork = Values{"name": "site", "subnet": "10.77.0.0/26"}

func newSite(t *testing.T, options ...incustest.Option) *TestResource {
	t.Helper()
	site := NewWorld(t, options...).Network()
	site.MustApply(siteNetwork)
	return site
}

// onSite returns an App on that network.
func onSite(name string, replicas int, changes ...Values) Values {
	rollout := Values{"min_healthy_time": "1s", "settle_time": "0s"}
	return Web(append([]Values{{"name": name, "replicas": replicas, "network": "site", "endpoint": nil, "rollout": rollout}}, changes...)...)
}

var withLocalData = Values{
	"type": "generic-stateful", "volumes": Values{"data": Values{"path": "/data", "local": true, "local_reason": "one instance"}},
}

func withAddress(address string) Values {
	nic := Values{"type": "nic", "network": "site", "name": "eth0", "ipv4.address": address}
	return Values{"network": nil, "devices": Values{"eth0": nic}}
}

func TestLifeOfANetwork(t *testing.T) {
	t.Parallel()
	for links, options := range map[string][]incustest.Option{"": nil, "site-link-m1 site-link-m2 site-link-m3": HomeCluster} {
		site := newSite(t, options...)
		site.MustBeSettled(siteNetwork)
		site.Has(strings.Fields(links)...)

		shop, notes := site.App(), site.App()
		shop.MustApply(onSite("shop", 3))
		notes.MustApply(onSite("notes", 1, withLocalData))
		before := site.HasDistinctAddresses()["notes"]
		Says(t, notes.Apply(onSite("notes", 1, withLocalData, Values{"image": "web/2.0.0-bad"})), "Rolled back", BadVersion)
		for r, config := range map[*TestResource]Values{shop: onSite("shop", 3), notes: onSite("notes", 1, withLocalData)} {
			r.MustApply(With(config, "image", "web/1.1.0"))
			r.MustBeSettled(With(config, "image", "web/1.1.0"))
		}
		if after := site.HasDistinctAddresses()["notes"]; after != before {
			t.Errorf("a recreate has changed the address from %s to %s", before, after)
		}

		imported := site.Network()
		imported.MustNot("import", imported.ImportBy("site", nil))
		imported.MustPlanNothing("the imported network", Values{"name": "site"})
		Says(t, site.Network().ImportBy(incustest.DefaultNetwork, nil), "Network not found")

		Says(t, site.Destroy(), "Change refused", "these still use it: notes, shop-0-g1")
		site.Configure(Values{})
		Says(t, site.Plan(With(siteNetwork, "subnet", "10.78.0.0/24")).Diagnostics, "Change refused", `Keep subnet = "10.77.0.0/26"`)
		site.Configure(Values{})
		Warns(t, site.Plan(With(siteNetwork, "name", "other")).Diagnostics, "Network is in use", "create_before_destroy")
		site.Configure(Values{})
		Warns(t, site.Network().Plan(siteNetwork).Diagnostics, "Name in use", "If another state manages it")
		site.Configure(Values{})
		Says(t, site.Network().Apply(With(siteNetwork, "encrypted", false)), "Change refused", "it exists with encrypted = true")
		site.Configure(Values{})
		site.MustNot("replace", site.Replace(siteNetwork))
		site.MustApply(With(siteNetwork, "encrypted", false))
		site.MustBeSettled(With(siteNetwork, "encrypted", false))

		shop.MustNot("destroy", shop.Destroy())
		notes.MustNot("destroy", notes.Destroy())
		site.Incus.FailNth(1, incustest.To(http.MethodPost, "/1.0/networks"), http.StatusBadRequest, "no more bridges")
		Says(t, site.Apply(With(siteNetwork, "subnet", "10.78.0.0/24")), "Apply failed", "no more bridges", "No instance uses the network")
		site.MustApply(With(siteNetwork, "subnet", "10.78.0.0/24"))
		site.MustBeSettled(With(siteNetwork, "subnet", "10.78.0.0/24"))
		site.MustNot("destroy", site.Destroy())
		site.Has()
		if _, left := site.Incus.Network("site"); left || len(site.Incus.Profiles("default")) != 1 {
			t.Errorf("the bridge or a profile is left: %v", site.Incus.Profiles("default"))
		}
	}
}

func TestNetworkRefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	site := newSite(t, HomeCluster...)
	for _, c := range []struct{ name, subnet, title, text string }{
		{"a", "10.78.0.0/24", "Invalid name", "Use 2 to 15"},
		{"other", "10.78.0.1/24", "Invalid subnet", `Write "10.78.0.0/24"`},
		{"other", "10.78.0.0/16", "Invalid subnet", "from /23 to /26"},
		{"other", "fd00::/24", "Invalid subnet", "not an IPv4 subnet"},
		{"other", "10.77.0.0/24", "Change refused", "overlaps network site"},
		{incustest.DefaultNetwork, "10.78.0.0/24", "Name in use", "no homelabops_network"},
	} {
		Says(t, site.Network().Apply(Values{"name": c.name, "subnet": c.subnet}), c.title, c.text)
	}

	dns := site.App()
	onNode := func(node string) Values {
		return onSite("dns", 1, withAddress("10.77.0.8"), Values{"replicas": "per-node", "nodes": []any{node}})
	}
	dns.MustApply(onNode("m1"))
	Says(t, dns.Plan(onNode("m2")).Diagnostics, "Change refused", "would all have the address 10.77.0.8")
	site.App().MustApply(onSite("shop", 2))
	site.HasDistinctAddresses()

	site.Configure(Values{})
	second := Values{"network": nil, "devices": Values{"eth1": Values{"type": "nic", "network": "site"}}}
	for text, config := range map[string]Values{
		"dns has the address 10.77.0.8":      onSite("other", 1, withAddress("10.77.0.8")),
		"address in 10.77.0.8-10.77.0.59":    onSite("other", 1, withAddress("10.77.0.2")),
		"49 free addresses of 52":            onSite("other", 50),
		`Set network = "site" instead of th`: onSite("other", 1, second),
	} {
		Says(t, site.App().Plan(config).Diagnostics, "Change refused", text)
	}

	site.Incus.CutOff = "m2"
	Says(t, site.Network().Apply(Values{"name": "other"}), "Apply failed", "allow the UDP ports", "The network was not created")
	if _, left := site.Incus.Network("other"); left {
		t.Error("the failed creation has left its bridge")
	}
}

func TestNetworkOutlivesFaultsOfItsNodes(t *testing.T) {
	t.Parallel()
	site := newSite(t, HomeCluster...)
	shop := site.App()
	shop.MustApply(onSite("shop", 3))
	dns, pinned := site.App(), onSite("dns", 1, withAddress("10.77.0.59"), Values{"deployment_mode": "standalone"})
	dns.MustApply(pinned)

	t.Log("a node is off")
	site.Incus.OfflineMember("m3")
	site.MustBeSettled(siteNetwork)
	shop.MustNot("refresh", shop.Refresh())
	for _, image := range []string{"web/1.1.0", "web/1.0.0"} {
		shop.MustApply(onSite("shop", 3, Values{"image": image}))
	}
	site.App().MustApply(onSite("late", 2))
	dns.MustNot("replace", dns.Replace(pinned))
	Says(t, site.App().Plan(onSite("many", 44)).Diagnostics, "Change refused", "42 free addresses", "Bring m3 back")
	Says(t, site.Plan(With(siteNetwork, "encrypted", false)).Diagnostics, "Change refused", "needs all nodes, but m3 is offline")
	site.Incus.BootMember("m3")
	site.MustBeSettled(siteNetwork)
	site.HasDistinctAddresses()

	t.Log("a node joins")
	site.Incus.JoinMember("m4")
	Says(t, site.App().Apply(onSite("wide", 4)), "Change refused", "no link on node m4")
	site.Repairs(siteNetwork)
	site.App().MustApply(onSite("wide", 4))

	t.Log("a link stays down, and the ledger is lost")
	site.SetStatus("site-link-m2", "Stopped")
	site.Repairs(siteNetwork)
	site.Must(site.Incus.Client(t).DeleteProfile(t.Context(), addresses.ProfileName("site")))
	site.Configure(Values{})
	Says(t, site.App().Plan(onSite("last", 1)).Diagnostics, "Change refused", "Apply its homelabops_network first")
	site.Repairs(siteNetwork)
	site.App().MustApply(onSite("last", 1))
	site.HasDistinctAddresses()
}

// The second apply comes between the ledger and the instance of the first, and the turn is at the address that the first has got.
func TestTwoAppliesNeverGetTheSameAddress(t *testing.T) {
	t.Parallel()
	site := newSite(t, HomeCluster...)
	site.Incus.Meanwhile(1, incustest.To("POST", "/1.0/instances"), func(context.Context) bool {
		site.RestartTurn()
		other := *site.World
		other.Serve(site.Options)
		other.Configure(Values{})
		other.App().MustApply(onSite("second", 3))
		return true
	})

	site.App().MustApply(onSite("first", 1))
	if all := site.HasDistinctAddresses(); len(all) != 4 {
		t.Errorf("the instances are %v, want four", all)
	}
}

func TestMonitorReportsLinksAndAFullNetwork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewShop(t, HomeCluster...)
		time.Sleep(time.Until(s.Clock.Now())) // the server has the time of the bubble
		s.RunningOffsite(backuptest.NewRepository())
		site := s.Network()
		site.MustApply(siteNetwork)
		w := &WatchedShop{Shop: s, Watcher: s.Monitor(), Ear: &Listener{World: s.World}}
		w.Agents.Receivers = w.Ear
		w.Watcher.MustApply(HomeMonitor)
		w.Hears()

		w.SetStatus("site-link-m2", "Stopped")
		w.Incus.JoinMember("m4")
		reports := strings.Join(w.Ear.Listen(7*time.Minute), "\n")
		for _, want := range []string{"site-link-m2 is stopped", "network site has no link on node m4"} {
			if !strings.Contains(reports, want) {
				t.Errorf("the reports lack %q:\n%s", want, reports)
			}
		}
		site.Repairs(siteNetwork)
		w.Ear.Listen(3 * time.Minute)

		w.App().MustApply(onSite("many", 47))
		w.Hears("network site is nearly full")
	})
}

func TestVRRPOnASecondInterfaceIgnoresTheNATOfTheFirst(t *testing.T) {
	t.Parallel()
	site := newSite(t, HomeCluster...)
	edge := func(device string) Values {
		vrrp := Values{"router_id": 1, "prefix_length": 24, "interface": device}
		return onSite("edge", 2, Values{
			"type": "haproxy", "params": Values{"config": "frontend a\n  bind :80\n"},
			"devices":  Values{"eth1": Values{"type": "nic", "nictype": "macvlan", "parent": "eth0", "name": "eth1"}},
			"endpoint": Values{"listen_address": "192.168.1.12", "ports": []any{Values{"listen": 80}}, "vrrp": vrrp},
		})
	}
	Says(t, site.App().Plan(edge("eth0")).Diagnostics, "Change refused", "uses NAT", "name it in vrrp.interface")
	site.MustNot("plan", site.App().Plan(edge("eth1")).Diagnostics)
}

func TestPlanNamesWeakPointsOfAPlacement(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("manager", "m1", "m2"))
	Warns(t, s.Plan(s.Config).Diagnostics, "Several manager nodes", "fits m1, m2")

	database := Values{
		"name": "db", "type": "postgres", "image": "web/1.0.0", "version": "17.6", "replicas": 2, "upstreams": Values{"dcs": Values{"app": "dcs"}},
		"secrets_wo": Values{"superuser": "secret-1", "replication": "secret-2"}, "secrets_wo_version": 1,
	}
	Warns(t, s.App().Plan(database).Diagnostics, "No standby after a failure", "Three replicas keep a standby")
	Warns(t, s.App().Plan(With(database, "params", Values{"synchronous_strict": true})).Diagnostics, "all writes stop")
}

func TestKilledCreationOfANetworkIsContinued(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *TestResource { return NewWorld(t, HomeCluster...).Network() }
	AfterEachWrite(t, 4, setUp, func(site *TestResource, write int) bool {
		if !site.KilledAt(write, siteNetwork) {
			return true
		}
		site.MustApply(siteNetwork)
		site.MustBeSettled(siteNetwork)
		site.Has("site-link-m1", "site-link-m2", "site-link-m3")
		return false
	})
}

// After each kill, another App takes the first addresses that are free.
func TestKilledUpdateKeepsItsAddresses(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]Values{
		"blue-green": onSite("shop", 2), "recreate": onSite("shop", 1, withLocalData), "stable name": onSite("shop", 1, Values{"stable_name": true}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			setUp := func(t *testing.T) *TestResource {
				shop := newSite(t, HomeCluster...).App()
				shop.MustApply(config)
				return shop
			}
			AfterEachWrite(t, 3, setUp, func(shop *TestResource, write int) bool {
				next, before := With(config, "image", "web/1.1.0"), shop.HasDistinctAddresses()
				if !shop.KilledAt(write, next) {
					return true
				}
				shop.RestartTurn()
				shop.App().MustApply(onSite("other", 3))

				shop.MustNot("refresh", shop.Refresh())
				shop.MustApply(next)
				shop.MustBeSettled(next)
				if after := shop.HasDistinctAddresses(); name == "recreate" && after["shop"] != before["shop"] {
					shop.T.Errorf("the address has changed from %s to %s", before["shop"], after["shop"])
				}
				return false
			})
		})
	}
}

func TestAppsThatCannotReachEachOther(t *testing.T) {
	t.Parallel()
	const title, cure = "Apps can't reach each other", "network = homelabops_network.apps.name"
	w := NewWorld(t, append([]incustest.Option{incustest.WithNetwork("incusbr9", "bridge", "10.9.0.1/24"), StackIncus}, HomeCluster...)...)
	on := func(network, name string, replicas int, changes ...Values) Values {
		return With(onSite(name, replicas, changes...), "network", network)
	}
	uses := Values{"upstreams": Values{"backend": Values{"app": "shop"}}}
	pinned := Values{"deployment_mode": "standalone"}

	for what, c := range map[string]struct {
		upstream, client Values
		want             string
	}{
		"on any node":              {on("incusbr9", "shop", 3), on("incusbr9", "client", 1, uses), "Change refused"},
		"from a network":           {on("incusbr9", "shop", 3), on("site", "client", 1, uses), "Change refused"},
		"perhaps through its port": {on("incusbr9", "shop", 3, Values{"ports": []any{"8080:80"}}), on("incusbr9", "client", 1, uses), title},
		"on the same node":         {on("incusbr9", "shop", 3, pinned), on("incusbr9", "client", 1, uses, pinned), ""},
		"on a bridge that spans":   {on(incustest.DefaultNetwork, "shop", 3), on("incusbr9", "client", 1, uses), ""},
		"on a planned network":     {on("site", "shop", 3), on("site", "client", 1, uses), ""},
	} {
		w.Configure(Values{})
		w.MustNot("plan", w.Network().Plan(siteNetwork).Diagnostics)
		w.MustNot("plan", w.App().Plan(c.upstream).Diagnostics)
		said := Texts(w.App().Plan(c.client).Diagnostics)
		if strings.Contains(said, cure) != (c.want != "") || !strings.Contains(said, c.want) || strings.Contains(said, "Missing on the server") {
			t.Errorf("%s: want %q, but the plan says:\n%s", what, c.want, said)
		}
	}
	w.MustNot("plan", w.App().Plan(on("site", "shop", 3)).Diagnostics)
	Says(t, w.App().Plan(on("incusbr9", "client", 1, uses)).Diagnostics, "Change refused", "it is not on network site")
	etcd := on("incusbr9", "dcs", 3, Values{"type": "etcd", "health": nil, "environment": nil})
	Says(t, w.App().Plan(etcd).Diagnostics, "Change refused", "its replicas can't reach each other", cure)

	t.Log("deployed Apps get a warning, until they follow it")
	server := w.Incus.Client(t)
	w.Must(server.PatchNetwork(t.Context(), "incusbr9", map[string]string{"tunnel.lan.protocol": "vxlan"}))
	shop, client := w.App(), w.App()
	shop.MustApply(on("incusbr9", "shop", 3))
	client.MustApply(on("incusbr9", "client", 1, uses))
	w.Must(server.PatchNetwork(t.Context(), "incusbr9", map[string]string{"tunnel.lan.protocol": ""}))
	w.Pass(time.Minute)
	Warns(t, client.Plan(on("incusbr9", "client", 1, uses)).Diagnostics, title, cure)
	client.AppliesWith(on("incusbr9", "client", 2, uses), title, cure)
	client.MustNot("replace", client.Replace(on("incusbr9", "client", 2, uses)))

	w.Network().MustApply(siteNetwork)
	shop.MustApply(onSite("shop", 3))
	Warns(t, client.Plan(on("incusbr9", "client", 3, uses)).Diagnostics, title, "it is not on network site")
	client.AppliesWithout(onSite("client", 2, uses), title)
}
