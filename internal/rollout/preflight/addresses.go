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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file has what new instances need from a homelabops_network.

// FindLedger returns the ledger from which the new instances get their addresses; nil if they need none.
func FindLedger(ctx context.Context, c Subject) (found *addresses.Ledger, err error) {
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

func (c Subject) ledgerOf(ctx context.Context, device map[string]string) (*addresses.Ledger, error) {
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

func (c Subject) network(ctx context.Context, name string) (*incus.Network, error) {
	if known := c.Site.Attached; known != nil && known.Name == name {
		return known, nil
	}
	return c.Incus.GetNetwork(ctx, name)
}

// EnterAddresses enters the new instances into a settled ledger, and returns their addresses by replica. It leaves out an address that the user
// has chosen, because the device has that already.
func EnterAddresses(c Subject, ledger *addresses.Ledger, seen addresses.Sight) (map[string]netip.Addr, error) {
	name := c.Want.App.Name
	if own := inventory.FixedAddress(c.Want.App.Devices); own.IsValid() {
		return nil, ledger.Claim(name, own, seen)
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

	free, err := ledger.Give(name, len(lacking), seen)
	for n, address := range free {
		given[lacking[n]] = address
	}
	return given, err
}

// addressProblems tries the ledger as if no other apply ran.
func (c Subject) addressProblems(ctx context.Context) ([]inventory.Problem, error) {
	ledger, err := FindLedger(ctx, c)
	switch {
	case errors.Is(err, addresses.ErrNoLedger):
		return []inventory.Problem{{Err: err, Network: c.Site.Network}}, nil
	case errors.Is(err, inventory.ErrRefused):
		return []inventory.Problem{{Err: err}}, nil
	case err != nil || ledger == nil:
		return nil, err
	}

	seen := ledger.See(c.Seen.Project.Instances)
	settled := ledger.Settle(seen, ledger.Unseen(seen))
	if _, err := EnterAddresses(c, &settled, seen); err != nil {
		return []inventory.Problem{{Err: err}}, nil //nolint:nilerr // it is the problem
	}
	return nil, nil
}
