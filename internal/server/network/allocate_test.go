package network

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
)

func TestWhichReplicaKeepsItsAddress(t *testing.T) {
	had := netip.MustParseAddr("172.30.5.9")
	drained := Member{App: "shop-agent", PerNode: true}
	onM1 := func(present netip.Addr) Member {
		return Member{App: "shop-agent", PerNode: true, Replicas: map[string]netip.Addr{"shop-agent-m1": present}}
	}
	asksFor := func(name string, address netip.Addr) Member {
		return Member{App: name, Replicas: map[string]netip.Addr{name: {}}, Access: Access{Address: address}}
	}

	for _, c := range []struct {
		what  string
		node  string
		on    Layout
		keeps bool
	}{
		{"that of a global service on a drained node", "m1", Layout{drained}, true},
		{"its node has left the cluster", "m9", Layout{drained}, false},
		{"the service is no longer global", "m1", Layout{{App: "shop-agent"}}, false},
		{"only another service is global", "m1", Layout{{App: "shop-logs", PerNode: true}}, false},

		{"another service asks for another address", "m1", Layout{drained, asksFor("shop-dns", had.Next())}, true},
		{"another service asks for this one", "m1", Layout{drained, asksFor("shop-dns", had)}, false},
		{"it does so when the drain ends", "m1", Layout{onM1(netip.Addr{}), asksFor("shop-dns", had)}, false},
		{"it does so while the replica runs", "m1", Layout{onM1(had), asksFor("shop-dns", had)}, true},
		{"the service itself asks for it", "m1", Layout{asksFor("shop-agent", had), drained}, true},
	} {
		name := app.StableName("shop-agent", false, c.node)
		a := allocator{
			bridge:   incus.Network{Config: map[string]string{"ipv4.address": "172.30.5.1/24"}},
			previous: Addressing{Slots: map[string]Slot{name: {"shop-agent", []netip.Addr{had}}}},
			nodes:    fleet.Fleet{Nodes: []fleet.Node{{Name: "m1", Status: app.NodeOnline}}},
		}
		if keeps := slices.Contains(a.assignSlots(c.on)[name].Addresses, had); keeps != c.keeps {
			t.Errorf("%s: it keeps the address: %t", c.what, keeps)
		}
	}
}

func TestASubnetOfTheUserKeepsItsLowAddressesFree(t *testing.T) {
	for gateway, want := range map[string][]string{
		"172.30.5.1/24": {"172.30.5.129", "172.30.5.130"},
		"172.30.0.1/16": {"172.30.128.1"},
		"172.30.5.9/29": {"172.30.5.13", "172.30.5.14", "172.30.5.10", "172.30.5.11", "172.30.5.12"},
	} {
		a := allocator{bridge: incus.Network{Config: map[string]string{"ipv4.address": gateway}}, searchAfter: middleOf(netip.MustParsePrefix(gateway))}
		for _, address := range want {
			if got := a.takeFreeAddress(); got.String() != address {
				t.Errorf("%s: got %s, want %s", gateway, got, address)
			}
		}
	}
}
