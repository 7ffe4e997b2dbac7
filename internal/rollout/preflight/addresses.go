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

// This file has what new instances need from a homelabops_network.

// FindAllocations returns the ledger from which the new instances get their addresses; nil if they need none.
func FindAllocations(ctx context.Context, c PlannedChange) (found *addresses.Allocations, err error) {
	a := c.Want.App
	if a.IsService() || a.Config[app.KeyLinkOf] != "" || !c.Plan.Has(plan.Create, plan.Replace) {
		return nil, nil
	}

	spec := renderer.Base(a, app.Identity{})
	_, devices := c.Site.Expand(spec)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		ledger, err := c.ledgerOf(ctx, devices[name])
		switch {
		case err != nil:
			return nil, err
		case ledger == nil:
		case name != "eth0" || spec.Devices[name] == nil:
			return nil, inventory.Refusal("its device %s is on network %s, which gives an address only to an App's own eth0. "+
				"Set network = %[2]q instead of that device", name, ledger.Network).Err
		default:
			found = ledger
		}
	}
	return found, nil
}

func (c PlannedChange) ledgerOf(ctx context.Context, device map[string]string) (*addresses.Allocations, error) {
	if device["type"] != "nic" || device["network"] == "" {
		return nil, nil
	}
	network, err := c.network(ctx, device["network"])
	if errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrForbidden) { // other checks report that
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return addresses.Find(ctx, c.Incus, c.Site.Project, *network)
}

func (c PlannedChange) network(ctx context.Context, name string) (*incus.Network, error) {
	if known := c.Site.Attached; known != nil && known.Name == name {
		return known, nil
	}
	return c.Incus.GetNetwork(ctx, name)
}

// EnterAddresses settles a ledger, enters the new instances, and returns their addresses by replica. It leaves out an address that the user
// has chosen, because the device has that already.
func EnterAddresses(c PlannedChange, ledger *addresses.Allocations, seen addresses.InUse, idle []string) (map[string]netip.Addr, error) {
	*ledger = ledger.Reconcile(seen, idle)
	name := c.Want.App.Name
	if own := inventory.FixedAddress(c.Want.App.Devices); own.IsValid() {
		if err := c.checkOneHolder(ledger.Network, own); err != nil {
			return nil, err
		}
		return nil, ledger.Claim(name, own, seen, idle)
	}

	given := map[string]netip.Addr{}
	var lacking []string
	for _, t := range c.Plan.Tasks {
		if kept := c.refreshed(t).KeptAddress(ledger.Network); t.Creates() && slices.Contains(ledger.Subnet.Pool(), kept) {
			given[t.Replica.Key] = kept
		} else if t.Creates() {
			lacking = append(lacking, t.Replica.Key)
		}
	}

	free, err := ledger.Allocate(name, len(lacking), seen)
	for n, address := range free {
		given[lacking[n]] = address
	}
	return given, err
}

// checkOneHolder returns an error if two replicas would have the address that the user has chosen. A removed one runs until the rollout ends.
func (c PlannedChange) checkOneHolder(network string, address netip.Addr) error {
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

// addressProblems tries the ledger as if no other apply ran.
func (c PlannedChange) addressProblems(ctx context.Context) ([]inventory.Problem, error) {
	ledger, err := FindAllocations(ctx, c)
	switch {
	case errors.Is(err, addresses.ErrNoLedger):
		return []inventory.Problem{{Err: err, Network: c.Site.Network}}, nil
	case errors.Is(err, inventory.ErrRefused):
		return []inventory.Problem{{Err: err}}, nil
	case err != nil || ledger == nil:
		return nil, err
	}

	seen := ledger.Observe(c.Seen.Project.Instances)
	if _, err = EnterAddresses(c, ledger, seen, ledger.Unseen(seen)); err == nil {
		return nil, nil
	}

	problem := inventory.Problem{Err: err}
	if holder := seen.Holders[inventory.FixedAddress(c.Want.App.Devices)]; holder != c.Want.App.Name {
		problem.Holder = holder
	}
	return []inventory.Problem{problem}, nil
}
