package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the preparation of one App, which every rollout runs before it changes any instance.

// prepare finishes what earlier applies have left incomplete, chooses nodes and addresses for the new instances, and checks that their volumes, host
// paths and ports are available. It neither creates nor stops any of the App's instances.
func (r *run) prepare(ctx context.Context) error {
	r.logStart(ctx)

	if err := r.instances.Migrate(ctx, r.seen); err != nil {
		return r.partwayFailure("convert what an earlier provider has stored", "", err)
	}
	// An interrupted apply may have recorded the success of its rollout (the commit) on only some of the instances.
	if err := r.finishEarlierCommit(ctx, r.seen); err != nil {
		return r.partwayFailure("finish an earlier apply", "", err)
	}

	if err := r.waitForUpstreams(ctx); err != nil {
		return err
	}
	r.addWarnings(r.plan.Warnings()...)

	// A rollback may swap a volume with a clone of its snapshot. If that exchange was interrupted, neither may have the expected name.
	if err := r.volumes.FinishExchanges(ctx, r.seen); err != nil {
		return r.partwayFailure("finish the rollback of an earlier apply", "", err)
	}
	if err := r.findClusterData(ctx); err != nil {
		return r.unchangedFailure(nil, "start the rollout", err)
	}

	nodes, err := r.chooseNodes(ctx)
	if err != nil {
		return r.unchangedFailure(inventory.ErrRefused, "choose nodes for its replicas", err)
	}
	r.spots, err = allocateAddresses(ctx, r, nodes)
	if err != nil {
		return r.unchangedFailure(nil, "get addresses for its replicas", err)
	}
	r.addReplicas(nodes)

	if err := r.lockExistingVolumes(ctx); err != nil {
		return err
	}
	if err := adaptHostPaths(ctx, r); err != nil {
		return err
	}
	if err := r.checkHostPaths(ctx); err != nil {
		return err
	}
	if err := r.tryPorts(ctx); err != nil {
		return err
	}

	if err := grantAccess(ctx, r); err != nil {
		return r.unchangedFailure(nil, "get access to its upstreams", err)
	}
	if err := r.router.Repair(ctx, r.seen); err != nil {
		return r.partwayFailure("switch the endpoint to a running instance", "", err)
	}
	return nil
}

// findClusterData is for an App whose replicas form a cluster, such as PostgreSQL. It finds the existing volumes with which a new cluster starts: those of
// a restore point, those left by an earlier cluster of the App, or those of the deleted members for which a cluster without a leader waits.
func (r *run) findClusterData(ctx context.Context) error {
	switch {
	case r.plan.ReplacesCluster(): // a new cluster replaces the current one, on the data of a restore point
		return r.findVolumesToClone(ctx)
	case r.plan.Forming: // no instance is in service, so the new instances form the cluster
		return r.volumes.Adopt(ctx)
	case r.plan.Order == plan.Members:
		return r.members.AdoptIfLeaderless(ctx)
	}
	return nil
}

// chooseNodes chooses a node for every new instance that isn't pinned to one. The result is keyed by replica, and is nil on a standalone server.
func (r *run) chooseNodes(ctx context.Context) (nodes map[string]string, err error) {
	if isIncusCluster := r.site.Mode == fleet.Cluster; !isIncusCluster {
		return nil, nil
	}

	dataNodes := map[string]string{} // for each replica that must run where its data is, the node with that data
	for _, t := range r.plan.Tasks {
		if r.site.FollowsData(r.want.Group, r.plan, t) {
			dataNodes[t.Replica.Key], err = r.volumes.OfTask(r.seen, t, "").DataNode(ctx) // "": the new instance has no node yet
			if err != nil {
				return nil, err
			}
		}
	}
	return r.site.Place(r.want.Group, r.plan, dataNodes)
}

// volumesChangingNode returns the device names of the old instance's volumes that the new instance attaches on another node. Pools such as Ceph RBD
// allow that only after the old instance has released the volumes.
func (rep *replica) volumesChangingNode() []string {
	var devices []string
	for device, mounted := range rep.Current.Mounts {
		if !mounted.Local && rep.node != rep.Current.Node {
			devices = append(devices, device)
		}
	}
	return devices
}

// lockExistingVolumes locks the volumes configured with `existing` that a replica is about to attach. Until a volume is attached, Incus doesn't list the
// replica as its user, so another App could attach it too. The locks last until the end of the apply.
func (r *run) lockExistingVolumes(ctx context.Context) error {
	wanted := map[string]string{} // volume names, keyed by lock name
	for _, rep := range r.replicas {
		for _, v := range rep.volumes.NewlyAttached() {
			wanted[lease.NameOf("volume", v.Pool, v.Node, v.Name)] = v.Name
		}
	}

	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		_, _, release, err := r.engine.lock(ctx, name)
		if errors.Is(err, lease.ErrHeld) {
			f := r.unchangedFailure(inventory.ErrRefused, "start the rollout",
				fmt.Errorf("another App is attaching the existing volume %q, and both could write to it at the same time", wanted[name]))
			f.Advice = "Give each App its own volume. If the other apply was killed, wait a minute and apply again."
			return f
		}
		if f := (*Failure)(nil); errors.As(err, &f) { // every error of lock is a *Failure
			return r.unchangedFailure(f.Kind, "lock volume "+wanted[name], f.Cause)
		}
		r.unlock = append(r.unlock, release)
	}
	return nil
}

// waitForUpstreams waits until the upstreams are healthy, because new instances would fail without them. Proxies don't wait: a single
// broken backend must not block their updates.
func (r *run) waitForUpstreams(ctx context.Context) error {
	limit := r.want.Rollout.HealthyDeadline
	deadline := r.Clock.Now().Add(limit)
	for _, name := range r.want.App.Named() {
		if !preflight.ConnectsByName(r.kind, r.want.App, r.plan) || r.group.hasApp(name) { // an App of the group goes forward first
			continue
		}
		if r.group.joint.Point.Has(name) { // it may be broken by data that the rollout restores
			continue
		}
		r.log(ctx, "wait until upstream "+name+" is healthy", app.StepLogFields())
		switch err := preflight.AwaitUpstream(ctx, changeOf(r), name, deadline); {
		case err != nil && ctx.Err() != nil:
			return r.unchangedFailure(nil, "start the rollout", err)
		case err != nil:
			f := r.unchangedFailure(ErrUpstream, "start the rollout",
				fmt.Errorf("upstream App %q did not become healthy within %s: %w", name, retry.Text(limit), err))
			f.Advice = fmt.Sprintf("Fix App %q and apply again.", name)
			return f
		}
	}
	return nil
}

// beginChanges marks the point from which a failure may have changed instances.
func beginChanges(r *run, _ context.Context) error {
	r.begun = true
	return nil
}

// recoverCluster starts the stopped members of a cluster. An unfinished major upgrade has to be resolved first: its old members are stopped on purpose,
// and would elect a second primary.
func recoverCluster(r *run, ctx context.Context) error {
	if r.members != nil {
		r.members.Recover(ctx)
	}
	return nil
}
