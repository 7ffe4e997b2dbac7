package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
)

// sharingProblems returns a problem for each shared volume that instances on several nodes would use, although its pool can attach it to
// only one node at a time.
func sharingProblems(r *run, newcomers []newcomer) []inventory.Problem {
	nodes, unplaced := map[string]bool{}, 0
	for _, t := range r.plan.Tasks {
		// A recreate update detaches the volumes from the old instance before it creates the new one.
		if t.Current != nil && (len(r.plan.Tasks) > 1 || r.plan.Class != app.ExclusiveHolder) {
			nodes[t.Current.Node] = true
		}
	}
	for _, n := range newcomers {
		if n.node == "" {
			unplaced++
		} else {
			nodes[n.node] = true
		}
	}
	online := slices.DeleteFunc(r.server.candidates(r.want.Group), func(n fleet.Node) bool { return !n.Online() })
	for _, node := range online { // new replicas are spread over the nodes
		if !nodes[node.Name] && unplaced > 0 {
			nodes[node.Name], unplaced = true, unplaced-1
		}
	}
	var all []inventory.Problem
	for _, v := range r.volumesOf(newcomers[0].task, "").All() {
		if pool := fleet.Find(r.volumes.Pools, v.Pool); v.Want.Shared && pool.OneNodeAtATime && len(nodes) > 1 {
			all = append(all, inventory.Problem{Err: fmt.Errorf("shared volume %q would be used on several nodes, but pool %q (%s) attaches a volume to "+
				"one node at a time. Use a cephfs pool, give each replica its own volume, or keep all replicas on one node",
				v.Want.Name, pool.Name, pool.Driver)})
		}
	}
	return all
}

// lockExisting locks the volumes configured with `existing` that a replica is about to attach. Until then, Incus doesn't list the replica
// as a user of the volume, so another App could take it too. The locks last until the end of the apply.
func (r *run) lockExisting(ctx context.Context) error {
	wanted := map[string]string{} // names of volumes, by the name of their lock
	for _, rep := range r.replicas {
		for _, v := range r.volumesOf(rep.Task, rep.node).Own() {
			if v.Want.Existing == "" || !rep.creates() || rep.Current.VolumeAt(v.Want.Name) == v.Name {
				continue
			}
			node := ""
			if fleet.ReachOf(r.volumes.Pools, v.Pool) == fleet.Local {
				node = rep.node
			}
			wanted[lease.NameOf("volume", v.Pool, node, v.Name)] = v.Name
		}
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		_, _, release, err := r.lock(ctx, name)
		if errors.Is(err, lease.ErrHeld) {
			f := r.unchanged(inventory.ErrRefused, "start the rollout",
				fmt.Errorf("another App is attaching the existing volume %q, and both could write to it at the same time", wanted[name]))
			f.Advice = "Give each App its own volume. If the other apply was killed, wait a minute and apply again."
			return f
		}
		if f := (*Failure)(nil); errors.As(err, &f) {
			return r.unchanged(f.Kind, "lock volume "+wanted[name], f.Cause)
		}
		r.unlock = append(r.unlock, release)
	}
	return nil
}
