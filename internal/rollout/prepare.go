package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// prepare finishes what earlier applies have left half-written, and chooses nodes and addresses. It neither creates nor stops an instance.
func (r *run) prepare(ctx context.Context) error {
	r.logStart(ctx)
	err := r.points().Convert(ctx, r.seen) // first, because only the tags show that there is something left to convert
	if err == nil {
		err = r.instances.Migrate(ctx, r.seen)
	}
	if err != nil {
		return r.stopped("convert what an earlier provider has stored", "", err)
	}
	if err := r.finishCommit(ctx, r.seen); err != nil {
		return r.stopped("finish an earlier apply", "", err)
	}
	if err := r.waitForUpstreams(ctx); err != nil {
		return err
	}
	r.add(r.plan.Warnings()...)
	if err := r.volumes.FinishExchanges(ctx, r.seen); err != nil {
		return r.stopped("finish the rollback of an earlier apply", "", err)
	}
	if err := r.findData(ctx); err != nil {
		return r.unchanged(nil, "start the rollout", err)
	}
	nodes, err := r.place(ctx)
	if err != nil {
		return r.unchanged(inventory.ErrRefused, "choose nodes for its replicas", err)
	}
	r.want.Spots, err = withAddresses(ctx, r, nodes)
	if err != nil {
		return r.unchanged(nil, "get addresses for its replicas", err)
	}
	r.addReplicas(nodes)
	if err := r.lockExisting(ctx); err != nil {
		return err
	}
	if err := fitHostPaths(ctx, r); err != nil {
		return err
	}
	if err := r.checkHostPaths(ctx); err != nil {
		return err
	}
	if err := r.tryPorts(ctx); err != nil {
		return err
	}
	if err := admit(ctx, r); err != nil {
		return r.unchanged(nil, "get access to its upstreams", err)
	}
	if err := r.router.Repair(ctx, r.seen); err != nil {
		return r.stopped("switch the endpoint to a running instance", "", err)
	}
	return nil
}

// findData finds the volumes with which a new cluster starts.
func (r *run) findData(ctx context.Context) error {
	switch {
	case r.plan.Reforms():
		return r.readSeeds(ctx)
	case r.plan.Forming:
		return r.volumes.Adopt(ctx)
	}
	return nil
}

// place chooses a node for every new instance that isn't pinned to a node.
func (r *run) place(ctx context.Context) (nodes map[string]string, err error) {
	if r.site.Mode != fleet.Cluster {
		return nil, nil
	}
	data := map[string]string{}
	for _, t := range r.plan.Tasks {
		if r.site.FollowsData(r.want.Group, r.plan, t) {
			data[t.Replica.Key], err = r.volumes.OfTask(r.seen, t, "").DataNode(ctx)
			if err != nil {
				return nil, err
			}
		}
	}
	return r.site.Place(r.want.Group, r.plan, data)
}

// travellingVolumes returns the devices of the old instance whose volumes the new instance attaches on another node. Pools such as Ceph RBD
// allow that only after the old instance has released them.
func (rep *replica) travellingVolumes() []string {
	var devices []string
	for device, mounted := range rep.Current.Mounts {
		if !mounted.Local && rep.node != rep.Current.Node {
			devices = append(devices, device)
		}
	}
	return devices
}

// lockExisting locks the volumes configured with `existing` that a replica is about to attach. Until then, Incus doesn't list the replica
// as a user of the volume, so another App could take it too. The locks last until the end of the apply.
func (r *run) lockExisting(ctx context.Context) error {
	wanted := map[string]string{} // names of volumes, by the name of their lock
	for _, rep := range r.replicas {
		for _, v := range rep.volumes.Attaching() {
			wanted[lease.NameOf("volume", v.Pool, v.Node, v.Name)] = v.Name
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
