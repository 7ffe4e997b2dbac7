package controlport

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

const peerPort, apiPort, dataPort = 2380, 8008, 2379

var ports = []renderer.ControlPort{{Port: peerPort}, {Port: apiPort, ForClients: true}, {Port: dataPort, ForClients: true, OnlyAs: []string{"dcs"}}}

// instance returns an active instance of an App with some tags, as pairs. It runs if it has an address.
func instance(name, appName, address string, tags ...string) incus.Instance {
	raw := incus.Instance{Name: name, Status: incus.StatusStopped, Config: map[string]string{
		app.KeyApp: appName, app.KeyPhase: string(app.Active), idKey: "id of " + name,
	}}
	for pair := range slices.Chunk(tags, 2) {
		raw.Config[pair[0]] = pair[1]
	}
	if address != "" {
		addresses := []incus.InstanceStateAddress{{Scope: "global", Address: address}}
		raw.Status = incus.StatusRunning
		raw.State = &incus.InstanceState{Network: map[string]incus.InstanceStateNetwork{"eth0": {HostName: "v", Addresses: addresses}}}
	}
	return raw
}

func offline(name string) incus.Instance {
	return incus.Instance{Name: name, Status: incus.StatusError}
}

// memberAdmitting returns a member whose filter was written while the other instances existed.
func memberAdmitting(others ...incus.Instance) incus.Instance {
	member := instance("db-0", "db", "10.0.0.2")
	f := Admitting(inventory.Project{Instances: append(others, member)}, "db")
	f.Ports = ports
	member.Config[app.KeyControlPorts] = f.Text()
	return member
}

func TestWhoReachesAControlPort(t *testing.T) {
	const sender = "10.0.0.9"
	type instances = []incus.Instance
	var (
		peer     = instance("db-1", "db", sender)
		proxy    = instance("proxy", "proxy", sender, app.KeyUses, "db=db")
		patroni  = instance("pg", "pg", sender, app.KeyUses, "dcs=db")
		patroni2 = instance("pg2", "pg", "10.0.0.7", app.KeyUses, "dcs=db")
	)
	for _, c := range []struct {
		who         string
		before, now instances
		reaches     []int
	}{
		{"a stranger", nil, instances{instance("x", "x", sender)}, []int{dataPort}},
		{"a stranger, once the data controls a cluster", nil, instances{patroni2, instance("x", "x", sender)}, nil},
		{"a stranger, while that cluster is offline", instances{patroni2}, instances{offline("pg2"), instance("x", "x", sender)}, nil},
		{"a stranger, after that cluster is gone", instances{patroni2}, nil, []int{dataPort}},
		{"a stranger, after that cluster is gone and with another node offline", instances{patroni2}, instances{offline("x")}, []int{dataPort}},
		{"a member", nil, instances{patroni2, peer}, []int{peerPort, apiPort, dataPort}},
		{"a client", nil, instances{patroni}, []int{apiPort, dataPort}},
		{"a client of another App", nil, instances{patroni2, instance("x", "x", sender, app.KeyUses, "db=other")}, nil},
		{"a service whose stack has a db", nil, instances{patroni2, instance("x", "x", sender, app.KeyUses, "db=db", app.KeyStack, "s")}, nil},
		{"a client that is stopped", instances{proxy}, instances{instance("proxy", "proxy", "", app.KeyUses, "db=db")}, []int{apiPort, dataPort}},
		{"a client that waits for DHCP", instances{proxy}, instances{instance("proxy", "proxy", "fd00::9", app.KeyUses, "db=db")}, []int{apiPort, dataPort}},
		{"a renamed client", instances{proxy}, instances{instance("old", "proxy", "", app.KeyUses, "db=db", idKey, "id of proxy")}, []int{apiPort, dataPort}},
		{"a successor of that name", instances{proxy}, instances{instance("proxy", "proxy", "", app.KeyUses, "db=db", idKey, "new")}, []int{dataPort}},
		{"the former address of a client", instances{proxy}, instances{instance("proxy", "proxy", "10.0.0.8", app.KeyUses, "db=db")}, []int{dataPort}},
		{"a client on an offline node", instances{proxy}, instances{offline("proxy")}, []int{apiPort, dataPort}},
		{"a member on an offline node", instances{peer}, instances{offline("db-1")}, []int{peerPort, apiPort, dataPort}},
		{"a former client", instances{proxy}, instances{instance("proxy", "proxy", sender)}, []int{dataPort}},
		{"a former member", instances{peer}, instances{instance("db-1", "other", sender)}, []int{dataPort}},
		{"a deleted member", instances{peer}, nil, []int{dataPort}},
	} {
		f := Admitting(inventory.Project{Instances: append(c.now, memberAdmitting(c.before...))}, "db")
		f.Ports, f.Server = ports, netip.MustParseAddr("10.0.0.1")
		rules, err := launcher.ParsePortRules(f.Rules().String())
		reached := func(from string) []int {
			return slices.DeleteFunc([]int{peerPort, apiPort, dataPort}, func(port int) bool {
				return slices.ContainsFunc(rules, func(r launcher.PortRule) bool {
					return r.Port == port && !slices.Contains(r.Admits, netip.MustParseAddr(from))
				})
			})
		}
		if got := reached(sender); err != nil || !slices.Equal(got, c.reaches) || len(reached("10.0.0.1")) != len(ports) {
			t.Errorf("%s reaches %v, want %v: %s (%v)", c.who, got, c.reaches, rules, err)
		}
	}
}

func TestFilterWithoutABridgeAdmitsOnlyInstances(t *testing.T) {
	if got := FilterOf(memberAdmitting().Config).Rules().String(); got != "ports/2380=10.0.0.2/8008=10.0.0.2" {
		t.Errorf("got %s", got)
	}
}

type controlled struct{ generic.Stateless }

func (controlled) ControlPorts(renderer.App) []renderer.ControlPort {
	return []renderer.ControlPort{{Port: apiPort}}
}

func TestOnlyPublishingOpensAPort(t *testing.T) {
	for published, isClosed := range map[string]bool{
		"80:8008": false, "80-89:8000-8009": false, "80:8007": true, "80:8009": true, "127.0.0.1:80:8008": true,
	} {
		var a renderer.App
		port, err := app.ParsePublished(published)
		a.Ports = []app.Published{port}
		if got := PortsOf(controlled{}, a, nil); err != nil || (len(got) == 1) != isClosed {
			t.Errorf("with %s, the closed ports are %v (%v)", published, got, err)
		}
	}
	for target, isClosed := range map[int]bool{apiPort: false, dataPort: true} {
		if got := PortsOf(controlled{}, renderer.App{}, &app.Endpoint{Ports: []app.Port{{Target: target}}}); (len(got) == 1) != isClosed {
			t.Errorf("with an endpoint for %d, the closed ports are %v", target, got)
		}
	}
}

func TestMemberThatMissedAClientIsReported(t *testing.T) {
	known, missed := instance("a", "a", "10.0.0.8", app.KeyUses, "db=db"), instance("b", "b", "10.0.0.9", app.KeyUses, "db=db")
	got := ShutOut(inventory.Project{Instances: []incus.Instance{memberAdmitting(known), known, missed, instance("x", "x", "10.0.0.7")}}, "db")
	if len(got) != 1 || !slices.Equal(got["db-0"], []string{"b"}) {
		t.Errorf("got %v", got)
	}
}
