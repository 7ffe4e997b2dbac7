package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// predecessor has the steps that take a replica's old instance out of service, and delete it.
type predecessor struct {
	*run
	rep *replica
}

// routeAway switches traffic to another replica before the old instance stops. If no other replica is running, the App is down until the
// new instance serves.
func (o *predecessor) routeAway(ctx context.Context) error {
	rep := o.rep
	holderOf(o.run).makeClientsWait(ctx, rep.Current)
	other := o.another(rep)
	if other == nil {
		o.closedAt = o.Clock.Now()
	}
	if other != nil {
		if err := o.router.Redirect(ctx, rep.Current, other); err != nil {
			return err
		}
	}
	if err := o.router.Withdraw(ctx, rep.Current); err != nil || other == nil {
		return err
	}
	return o.router.Drain(ctx, rep.Current)
}

func (o *predecessor) withdraw(ctx context.Context) error {
	return o.router.Withdraw(ctx, o.rep.Current)
}

// another returns a running instance of a replica other than rep, or nil. It skips replicas added by this apply, which a rollback
// would delete.
func (r *run) another(rep *replica) *inventory.Instance {
	for _, other := range r.replicas {
		i := other.Current
		if other.reached >= promoted || other.Action == plan.Start {
			i = other.next.Seen
		}
		if other != rep && other.Action != plan.Skip && other.Action != plan.Create && i != nil && i.Running() {
			return i
		}
	}
	return nil
}

func (o *predecessor) drainOld(ctx context.Context) error {
	return o.router.Drain(ctx, o.rep.Current)
}

// stopOld stops the old instance, but keeps it for a rollback.
func (o *predecessor) stopOld(ctx context.Context) error {
	rep := o.rep
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	rep.stopping(o.Clock.Now())
	if err := o.router.ReleaseOrClosePorts(ctx, rep.Current); err != nil {
		return err
	}
	if err := o.instances.StopAndNotify(ctx, rep.Current.Name, o.want.App.VM, rep.onExit); err != nil {
		return err
	}
	if !rep.Steps.Has(plan.SuspendOld) { // that step removes them in its own request
		if err := o.router.CloseRelays(ctx, rep.Current); err != nil {
			return err
		}
	}
	if rep.Current.WasSuspended() {
		return o.instances.EndSuspension(ctx, rep.Current.Name) // a user has started the suspended instance: keep its current data
	}
	return nil
}

// snapshotOld takes the restore point of the stopped old instance. It keeps the snapshots of an interrupted apply.
func (o *predecessor) snapshotOld(ctx context.Context) error {
	rep := o.rep
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	rep.point = plannedAppOf(o.run).PointBefore(rep.Current, rep.volumes, nextImage(o.run))
	switch {
	case len(rep.Current.Mounts) == 0 && len(rep.point.Volumes) == 0:
		return nil
	case !rep.Current.Suspended, rep.Current.SuspendedFor() != "": // the instance has run since any snapshots of this name were taken
		if err := o.pointStore().DeleteBefore(ctx, rep.Current, rep.volumes); err != nil {
			return err
		}
	case rep.Candidate != nil:
		return nil // the volumes have the data of the candidate, which this run reuses
	}
	return o.pointStore().Take(ctx, rep.point, rep.Current.Name)
}

// copyAhead makes a first copy of the data that moves. That is of no use if the replica is already down.
func (o *predecessor) copyAhead(ctx context.Context) error {
	if !o.rep.Current.Running() {
		return nil
	}
	return o.rep.volumes.CopyAhead(ctx)
}

// copyOld copies the data that moves to another pool or node. It may take long and can be cancelled.
func (o *predecessor) copyOld(ctx context.Context) error { return o.rep.volumes.Copy(ctx) }

// suspendOld frees the old instance's volumes and addresses for the new instance. It also resets the health deadline, because the preceding
// steps can be slow.
func (o *predecessor) suspendOld(ctx context.Context) error {
	rep := o.rep
	if err := rep.volumes.TakeOverFolders(ctx, rep.Current.Name); err != nil {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	volumes := rep.point.SuspensionVolumes(rep.Current)
	volumes.Detach = rep.volumesChangingNode()
	volumes.KeepsMAC = rep.spot.Address.IsValid() && rep.node != rep.Current.Node
	if err := o.instances.Suspend(ctx, rep.Current.Name, o.site.ProtectsStart, volumes); err != nil {
		return err
	}
	rep.deadline = o.Clock.Now().Add(o.want.Rollout.HealthyDeadline)
	if rep.reached < created || rep.point.IsJoint { // the data is not ready yet; promote sets the key
		return nil
	}
	return o.instances.SetBoot(ctx, rep.next.Name, rep.want.Spec.Config[inventory.BootKey])
}

// renamed sets the name and MAC addresses of a stopped instance. Even after an error, it returns a copy of i with its present name.
func (s *scope) renamed(ctx context.Context, i *inventory.Instance, name string, addresses map[string]string) (*inventory.Instance, error) {
	now := *i
	var err error
	now.Name, err = s.instances.Rename(ctx, i.Name, name, addresses)
	return &now, err
}

// withStableName restores the stable name and MAC addresses of a replica's old instance, which must be stopped.
func (o *predecessor) withStableName(ctx context.Context, old *inventory.Instance) (*inventory.Instance, error) {
	if !o.plan.StableNames || old.Name == o.rep.Instance {
		return old, nil
	}
	return o.renamed(ctx, old, o.rep.Instance, inventory.HardwareAddresses(old.Config))
}

func (o *predecessor) deleteOld(ctx context.Context) error {
	rep := o.rep
	old := *rep.Current
	if old.Running() && rep.requested.stop {
		old.State = inventory.Stopped
	}
	if err := o.deleteWithSources(ctx, rep.volumes, &old); err != nil {
		return err
	}
	rep.volumes.Settled()
	rep.Current = nil
	return nil
}

// deleteWithSources deletes an old instance, and the originals of its volumes that were copied to another pool or node. The originals go
// first: after an interruption, the next apply finds them through that instance's devices.
func (s *scope) deleteWithSources(ctx context.Context, volumes *volume.Set, old *inventory.Instance) error {
	if sources := volumes.Sources(old); len(sources) > 0 {
		if err := s.instances.Detach(ctx, old, slices.Collect(maps.Keys(sources))); err != nil {
			return fmt.Errorf("could not detach the volumes of %s: %w", old.Name, err)
		}
		if err := volumes.DeleteSources(ctx, sources); err != nil {
			return err
		}
	}
	return s.instances.Delete(ctx, old)
}
