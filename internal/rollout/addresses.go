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

// withAddresses returns the spots of an App's replicas, with the addresses of their new instances on a homelabops_network. nodes is as for
// addReplicas.
func withAddresses(ctx context.Context, r *run, nodes map[string]string) (map[string]plan.Placement, error) {
	ledger, err := preflight.FindAllocations(ctx, changeOf(r))
	if err != nil || ledger == nil {
		return r.want.Spots, err
	}
	if err := checkLinks(r, ledger.Network, nodes); err != nil {
		return nil, err
	}

	var given map[string]netip.Addr
	err = retry.WhileTemporary(ctx, r.Clock, func() error {
		return r.LockNetworks(ctx, func(ctx context.Context) (err error) {
			given, err = takeAddresses(ctx, r)
			return err
		})
	})

	spots := map[string]plan.Placement{}
	for key, address := range given {
		spots[key] = plan.Placement{Address: address}
	}
	return spots, err
}

// checkLinks returns an error if a new instance would be on a node that has joined since the last apply of its network.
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

// takeAddresses needs the lock of the networks.
func takeAddresses(ctx context.Context, r *run) (map[string]netip.Addr, error) {
	incus.Forget(ctx)
	ledger, err := preflight.FindAllocations(ctx, changeOf(r))
	if err != nil || ledger == nil {
		return nil, err
	}

	// The locks come before the list: an apply that ends between the two has its instances by then.
	idle, err := idleHolders(ctx, r, *ledger)
	if err != nil {
		return nil, err
	}
	incus.Forget(ctx)
	project, err := inventory.ReadProject(ctx, r.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	given, err := preflight.EnterAddresses(changeOf(r), ledger, ledger.Observe(project.Instances), idle)
	if err != nil {
		return nil, err
	}
	return given, ledger.Write(ctx, r.Incus)
}

// idleHolders returns the Apps that may have free addresses in a ledger, and that no other apply changes.
func idleHolders(ctx context.Context, r *run, ledger addresses.Allocations) ([]string, error) {
	idle := []string{r.name}
	for _, name := range ledger.Unseen(ledger.Observe(r.seen.Project.Instances)) {
		holder, err := r.LockStatus(ctx, name)
		if err != nil {
			return nil, err
		}
		if holder == nil {
			idle = append(idle, name)
		}
	}
	return idle, nil
}
