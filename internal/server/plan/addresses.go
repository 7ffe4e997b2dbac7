package plan

import (
	"cmp"
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// InheritsAddress reports whether the new instance can get the address of the old one. Incus gives no address to two instances of a node.
func (t Task) InheritsAddress() bool { return t.Steps.Has(SuspendOld) && t.Steps.Has(RenameNew) }

// KeptAddress returns the address on a network that the new instance already has, or inherits. It is invalid if the instance needs a new one.
func (t Task) KeptAddress(network string) netip.Addr {
	if address := addressOn(network, t.Candidate); address.IsValid() || !t.InheritsAddress() {
		return address
	}
	return t.OldAddress(network)
}

// OldAddress returns the address of the present instance on a network.
func (t Task) OldAddress(network string) netip.Addr { return addressOn(network, t.Current) }

func addressOn(network string, i *inventory.Instance) netip.Addr {
	if i == nil || i.Devices["eth0"]["network"] != network {
		return netip.Addr{}
	}
	return cmp.Or(inventory.FixedAddress(i.Devices), i.HeldAddress)
}
