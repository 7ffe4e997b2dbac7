package stack

import "github.com/homelabops/terraform-provider-homelabops/internal/server/plan"

// This file decides whether the services of a stack have static addresses, which Incus sets before a container starts. An address from DHCP needs a host
// file on the server, and Incus rewrites all of those files whenever it renames an instance. So each service that uses DHCP slows down the updates of all
// other stacks. A stack of an earlier release therefore changes over as a whole, in an update that has downtime and a restore point anyway.

// useDHCP reports whether the stack is deployed, and none of its services has a static address.
func (all Services) useDHCP() bool {
	hasRecord := func(s *Service) bool { return s.Image != "" }
	return all.any(hasRecord) && !all.any(func(s *Service) bool { return s.HasStaticAddress })
}

// hasStaticAddresses reports whether the services have static addresses after the change. An overlay, which has an uplink, needs no host files.
func (b appBuilder) hasStaticAddresses() bool {
	return !b.usesDHCP && b.hasFixedAddresses && b.Network.Uplink == ""
}

// mayLeaveDHCP reports whether the change may also replace all other services. A rescue shouldn't depend on more than it must, and Incus can't change a
// bridge while a node is offline.
func (c Change) mayLeaveDHCP() bool {
	return !c.privateState.NeedsDHCP && c.Strategy.Kind == plan.StackRecreate && !c.IsRescue() && !c.hasOfflineNode()
}

// leavesDHCP reports whether an existing service gets a static address in this change.
func (s ServiceChange) leavesDHCP() bool {
	return s.Want.App.Container.Options.HasStaticAddress && !s.existing.HasStaticAddress
}
