package rollout

import (
	"context"
	"net/netip"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file allocates fixed IP addresses to new instances on a homelabops_network. All Apps on such a network share one stored allocation table
// (addresses.Allocations), so the table is changed only under the lock of the project's networks.

// allocateAddresses reserves addresses for the App's new instances, and returns them as placements keyed by replica. If the App is not on a
// homelabops_network, it returns the placements of the request unchanged. nodes maps replica keys to the nodes chosen for their new instances.
func allocateAddresses(ctx context.Context, r *run, nodes map[string]string) (map[string]plan.Placement, error) {
	table, err := preflight.FindAllocations(ctx, changeOf(r))
	if err != nil || table == nil {
		return r.want.Spots, err
	}
	if err := checkLinks(r, table.Network, nodes); err != nil {
		return nil, err
	}

	var reserved map[string]netip.Addr
	err = retry.WhileTemporary(ctx, r.Clock, func() error {
		return r.engine.LockNetworks(ctx, func(ctx context.Context) (err error) {
			reserved, err = reserveAddresses(ctx, r)
			return err
		})
	})

	placements := map[string]plan.Placement{}
	for key, address := range reserved {
		placements[key] = plan.Placement{Address: address}
	}
	return placements, err
}

// checkLinks returns an error if a new instance would run on a cluster node that has no link, the helper App that connects the node to the network.
// A node lacks its link if it joined the cluster after the homelabops_network was last applied.
func checkLinks(r *run, network string, nodes map[string]string) error {
	for _, t := range r.plan.Tasks {
		node := nodes[t.Replica.Key]
		if r.site.Mode == fleet.Cluster && t.Creates() && len(r.seen.Project.OfApp(app.LinkName(network, node))) == 0 {
			return inventory.Refusal("network %s has no link on node %s. Apply its homelabops_network first. "+
				"That needs all nodes: bring back an offline one, or remove it from the cluster", network, node).Err
		}
	}
	return nil
}

// reserveAddresses enters the App's addresses in the allocation table, stores the table, and returns the addresses keyed by replica. The caller must
// hold the lock of the networks.
func reserveAddresses(ctx context.Context, r *run) (map[string]netip.Addr, error) {
	incus.Forget(ctx) // drop cached responses, to see what other applies wrote before this one got the lock
	table, err := preflight.FindAllocations(ctx, changeOf(r))
	if err != nil || table == nil {
		return nil, err
	}

	// idleOwners reads the locks of other Apps, which must happen before the instances are listed. If another apply ends between the two reads, the
	// list already includes its instances, so their addresses are not mistaken for unused.
	idle, err := idleOwners(ctx, r, *table)
	if err != nil {
		return nil, err
	}
	incus.Forget(ctx)
	project, err := inventory.ReadProject(ctx, r.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	inUse := table.Observe(project.Instances)
	reserved, err := preflight.AllocateAddresses(changeOf(r), table, inUse, idle)
	if err != nil {
		return nil, err
	}
	return reserved, table.Write(ctx, r.Incus)
}

// idleOwners returns the Apps whose unused addresses may be reclaimed: the App of this run, and each unlocked App that owns an address which no
// instance uses. A locked App may be about to create that instance.
func idleOwners(ctx context.Context, r *run, table addresses.Allocations) ([]string, error) {
	idle := []string{r.appName}
	ownersOfUnused := table.UnseenHolders(table.Observe(r.seen.Project.Instances))
	for _, name := range ownersOfUnused {
		lockHolder, err := r.engine.LockStatus(ctx, name)
		if err != nil {
			return nil, err
		}
		if lockHolder == nil {
			idle = append(idle, name)
		}
	}
	return idle, nil
}
