package inventory

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestAddressIsNotThatOfABridgeInsideTheInstance(t *testing.T) {
	nic := func(host, address string) incus.InstanceStateNetwork {
		return incus.InstanceStateNetwork{HostName: host, Addresses: []incus.InstanceStateAddress{{Family: "inet", Scope: "global", Address: address}}}
	}
	var i Instance
	i.readAddresses(&incus.InstanceState{Network: map[string]incus.InstanceStateNetwork{"cni0": nic("", "10.42.0.1"), "eth0": nic("veth1", "192.0.2.5")}})
	if i.IPv4 != "192.0.2.5" {
		t.Errorf("got %s, want the address of eth0", i.IPv4)
	}
}
