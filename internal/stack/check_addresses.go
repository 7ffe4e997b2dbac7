package stack

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// checkFixedAddresses returns an error if a new instance needs an ipv4_address that another instance of the stack still holds at the time when the
// new instance is created.
func (c Change) checkFixedAddresses() error {
	for _, s := range c.Services {
		address := inventory.FixedAddress(s.Want.App.Devices)
		if !address.IsValid() || !s.Plan.Has(plan.Create, plan.Replace) {
			continue
		}

		for _, holder := range c.Services {
			for _, t := range holder.Plan.Tasks {
				i := t.Current
				hasAddress := i != nil && inventory.FixedAddress(i.Devices) == address && inventory.ManagedNetwork(i.Devices) == s.Want.App.Network
				// An instance that is being replaced releases its address during the downtime, which is also when a replacement with a fixed address
				// is created.
				isFreed := t.Action == plan.Replace && s.Plan.Has(plan.Replace) && (holder.Name == s.Name || c.StopsService(holder))
				if hasAddress && !isFreed {
					return refuse("service %q can't get the ipv4_address %s, because %s keeps that address during this apply. Choose another address. "+
						"Or free this one first: remove service %q or give it another ipv4_address, and apply that alone", s.Name, address, i.Name, holder.Name)
				}
			}
		}
	}
	return nil
}
