package preflight

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file assigns IP addresses to new instances on a homelabops_network. The provider allocates the addresses of such a network itself, and
// records them in an allocation table on the server (addresses.Allocations). The preflight check allocates in memory only; the rollout calls the
// same functions and then stores the table.

// FindAllocations returns the allocation table from which the new instances get their addresses, or nil if they need no address from one.
func FindAllocations(ctx context.Context, c PlannedChange) (found *addresses.Allocations, err error) {
	a := c.Want.App
	isLink := a.Config[app.KeyLinkOf] != "" // the provider's own container that connects a network across the nodes
	if a.IsService() || isLink || !c.Plan.Has(plan.Create, plan.Replace) {
		return nil, nil
	}

	spec := renderer.Base(a, app.Identity{})
	_, devices := c.Site.Expand(spec) // the App's own devices, plus those from its profiles
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		table, err := c.allocationsForDevice(ctx, devices[name])
		switch {
		case err != nil:
			return nil, err
		case table == nil: // the device is not on a homelabops_network
		case name != "eth0" || spec.Devices[name] == nil: // another NIC, or an eth0 from a profile
			return nil, inventory.Refusal("its device %s is on network %s, which gives an address only to an App's own eth0. "+
				"Set network = %[2]q instead of that device", name, table.Network).Err
		default:
			found = table
		}
	}
	return found, nil
}

// allocationsForDevice returns the allocation table of a device's network, or nil if the device is not on a homelabops_network.
func (c PlannedChange) allocationsForDevice(ctx context.Context, device map[string]string) (*addresses.Allocations, error) {
	if device["type"] != "nic" || device["network"] == "" {
		return nil, nil
	}

	network, err := c.getNetwork(ctx, device["network"])
	if errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrForbidden) { // other checks report that
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return addresses.Find(ctx, c.Incus, c.Site.Project, *network)
}

// getNetwork returns the named network. It sends no request for the App's own network if that has been read already.
func (c PlannedChange) getNetwork(ctx context.Context, name string) (*incus.Network, error) {
	if appNetwork := c.Site.NetworkDetails; appNetwork != nil && appNetwork.Name == name {
		return appNetwork, nil
	}
	return c.Incus.GetNetwork(ctx, name)
}

// AllocateAddresses allocates an address in table for each new instance, and returns the addresses keyed by replica. It first reconciles the table with
// the addresses that are in use. idleApps lists the Apps that have no apply in progress, whose unused addresses can therefore be freed.
//
// An address that the user has configured is recorded in the table but not returned, because the instance's device already specifies it.
func AllocateAddresses(c PlannedChange, table *addresses.Allocations, inUse addresses.InUse, idleApps []string) (map[string]netip.Addr, error) {
	*table = table.Reconcile(inUse, idleApps)

	name := c.Want.App.Name
	if configured := inventory.FixedAddress(c.Want.App.Devices); configured.IsValid() {
		if err := c.checkSingleReplica(table.Network, configured); err != nil {
			return nil, err
		}
		return nil, table.Claim(name, configured, inUse, idleApps)
	}

	assigned := map[string]netip.Addr{}
	var needAddress []string
	for _, t := range c.Plan.Tasks {
		// A new instance may inherit the address of the instance that it replaces. refreshed gives t that instance as it is on the server now.
		if kept := c.refreshed(t).KeptAddress(table.Network); t.Creates() && slices.Contains(table.Subnet.Pool(), kept) {
			assigned[t.Replica.Key] = kept
		} else if t.Creates() {
			needAddress = append(needAddress, t.Replica.Key)
		}
	}

	free, err := table.Allocate(name, len(needAddress), inUse)
	for n, address := range free {
		assigned[needAddress[n]] = address
	}
	return assigned, err
}

// checkSingleReplica returns an error if several replicas would have the address that the user has configured. A replica that is being removed
// counts too if it has that address, because it runs until the rollout ends.
func (c PlannedChange) checkSingleReplica(network string, address netip.Addr) error {
	var replicas []string
	for _, t := range c.Plan.Tasks {
		if t.Action != plan.Remove || c.refreshed(t).OldAddress(network) == address {
			replicas = append(replicas, t.Replica.Key)
		}
	}
	if len(replicas) > 1 {
		return inventory.Refusal("its replicas %s would all have the address %s during or after the apply. "+
			"Choose another ipv4.address for a single replica, or remove the key", inventory.Joined(replicas), address).Err
	}
	return nil
}

// addressProblems allocates the addresses in a dry run, assuming that no other apply is in progress, and returns the reason if that fails.
func (c PlannedChange) addressProblems(ctx context.Context) ([]inventory.Problem, error) {
	table, err := FindAllocations(ctx, c)
	switch {
	case errors.Is(err, addresses.ErrNoLedger): // the network has lost its allocation table
		return []inventory.Problem{{Err: err, Network: c.Site.Network}}, nil
	case errors.Is(err, inventory.ErrRefused):
		return []inventory.Problem{{Err: err}}, nil
	case err != nil || table == nil:
		return nil, err
	}

	inUse := table.Observe(c.Seen.Project.Instances)
	appsWithUnusedAddresses := table.UnseenHolders(inUse)
	if _, err = AllocateAddresses(c, table, inUse, appsWithUnusedAddresses); err == nil {
		return nil, nil
	}

	// If another App has the configured address, record that App as the Holder, because the same apply may change it and so free the address.
	problem := inventory.Problem{Err: err}
	if holder := inUse.Holders[inventory.FixedAddress(c.Want.App.Devices)]; holder != c.Want.App.Name {
		problem.Holder = holder
	}
	return []inventory.Problem{problem}, nil
}
