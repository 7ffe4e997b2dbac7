package network

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhichBridgeMaySpanTheNodes(t *testing.T) {
	t.Parallel()
	set := func(key, value string) func(*BridgeCopy) { return func(b *BridgeCopy) { b.Config[key] = value } }
	ports := func(names string) func(*BridgeCopy) { return func(b *BridgeCopy) { b.Ports = strings.Fields(names) } }

	for _, c := range []struct {
		what   string
		change func(*BridgeCopy)
		want   bool
	}{
		{"as `incus admin init` makes it", ports("veth12ab tap34cd incusbr0-mtu"), false},
		{"with an interface that was added by hand", ports("veth12ab eno2"), true},
		{"with an external interface", set("bridge.external_interfaces", "eno2"), true},
		{"with a tunnel", set("tunnel.lan.protocol", "vxlan"), true},
		{"in Open vSwitch", set("bridge.driver", "openvswitch"), true},
		{"a homelabops_network", set(app.KeyNetwork, "site"), true},
		{"of a stack with links", set(keyMembers, `{"link": {"nodes": {"m1": {}}}}`), true},
		{"unmanaged", func(b *BridgeCopy) { b.Managed = false }, true},
		{"OVN", func(b *BridgeCopy) { b.Type = "ovn" }, true},
		{"hidden from the client", func(b *BridgeCopy) { b.Config = nil }, true},
	} {
		b := BridgeCopy{Network: incus.Network{Name: "incusbr0", Type: "bridge", Managed: true, Config: map[string]string{"ipv4.nat": "true"}}}
		if c.change(&b); b.MaySpan() != c.want {
			t.Errorf("%s: got %t, want %t", c.what, b.MaySpan(), c.want)
		}
	}
}
