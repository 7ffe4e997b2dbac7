package plan

import (
	"cmp"
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file determines which fixed IP address a replica keeps when its instance is replaced.

// InheritsAddress reports whether the new instance can take over the address of the old one. Incus doesn't give the same address to two instances on
// a node, so the old instance must release the address first. That is the case in a recreate update: it suspends the old instance, which
// releases its addresses, and gives the new instance the old one's name.
func (t Task) InheritsAddress() bool { return t.Steps.Has(SuspendOld) && t.Steps.Has(RenameNew) }

// KeptAddress returns the address on a network that the new instance already has or inherits from the old one. It returns the zero value if the
// instance needs a new address.
func (t Task) KeptAddress(network string) netip.Addr {
	// t.Candidate is a new instance that an interrupted apply has left, or nil.
	if address := addressOn(network, t.Candidate); address.IsValid() || !t.InheritsAddress() {
		return address
	}
	return t.OldAddress(network)
}

// OldAddress returns the fixed address of the replica's current instance on a network, or the zero value if it has none.
func (t Task) OldAddress(network string) netip.Addr { return addressOn(network, t.Current) }

// addressOn returns the fixed address of an instance's eth0 if that device is on the network. For an instance that is suspended during an update, it
// returns the address from before the suspension.
func addressOn(network string, i *inventory.Instance) netip.Addr {
	if i == nil || app.NetworkOf(i.Devices["eth0"]) != network {
		return netip.Addr{}
	}
	return cmp.Or(inventory.FixedAddress(i.Devices), i.HeldAddress)
}
