package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// routeAway switches traffic to another replica before the old instance stops. If no other replica is running, the App is down until the
// new instance serves.
func (r *run) routeAway(ctx context.Context, rep *replica) error {
	r.makeClientsWait(ctx, rep.Current)
	other := r.another(rep)
	if other == nil {
		r.closedAt = r.Clock.Now()
	}
	if other != nil {
		if err := r.router.Redirect(ctx, rep.Current, other); err != nil {
			return err
		}
	}
	if err := r.router.Withdraw(ctx, rep.Current); err != nil || other == nil {
		return err
	}
	return r.router.Drain(ctx, rep.Current)
}

func withdrawOld(r *run, ctx context.Context, rep *replica) error {
	return r.router.Withdraw(ctx, rep.Current)
}

// another returns a running instance of a replica other than rep, or nil. It skips replicas added by this apply, which a rollback
// would delete.
func (r *run) another(rep *replica) *inventory.Instance {
	for _, other := range r.replicas {
		i := other.Current
		if other.stage >= promoted || other.Action == plan.Start {
			i = other.next.Seen
		}
		if other != rep && other.Action != plan.Skip && other.Action != plan.Create && i != nil && i.Running() {
			return i
		}
	}
	return nil
}

func (r *run) drainOld(ctx context.Context, rep *replica) error {
	return r.router.Drain(ctx, rep.Current)
}

// stopOld stops the old instance, but keeps it for a rollback.
func (r *run) stopOld(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	rep.stopping(r.Clock.Now())
	if err := r.router.ReleaseOrClosePorts(ctx, rep.Current); err != nil {
		return err
	}
	if err := r.instances.StopAndNotify(ctx, rep.Current.Name, r.want.App.VM, rep.onExit); err != nil {
		return err
	}
	if !rep.Steps.Has(plan.SuspendOld) { // that step removes them in its own request
		if err := r.router.CloseRelays(ctx, rep.Current); err != nil {
			return err
		}
	}
	if rep.Current.WasSuspended() {
		return r.instances.EndSuspension(ctx, rep.Current.Name) // a user has started the suspended instance: keep its current data
	}
	return nil
}

// snapshotOld takes the restore point of the stopped old instance. It keeps the snapshots of an interrupted apply.
func (r *run) snapshotOld(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	rep.point = plannedAppOf(r).PointBefore(rep.Current, rep.volumes, nextImage(r))
	switch {
	case len(rep.Current.Mounts) == 0 && len(rep.point.Volumes) == 0:
		return nil
	case !rep.Current.Suspended, rep.Current.SuspendedFor() != "": // the instance has run since any snapshots of this name were taken
		if err := r.pointStore().DeleteBefore(ctx, rep.Current, rep.volumes); err != nil {
			return err
		}
	case rep.Candidate != nil:
		return nil // the volumes have the data of the candidate, which this run reuses
	}
	return r.pointStore().Take(ctx, rep.point, rep.Current.Name)
}

// copyAhead makes a first copy of the data that moves. That is of no use if the replica is already down.
func copyAhead(_ *run, ctx context.Context, rep *replica) error {
	if !rep.Current.Running() {
		return nil
	}
	return rep.volumes.CopyAhead(ctx)
}

// copyOld copies the data that moves to another pool or node. It may take long and can be cancelled.
func (r *run) copyOld(ctx context.Context, rep *replica) error { return rep.volumes.Copy(ctx) }

// suspendOld frees the old instance's volumes and addresses for the new instance. It also resets the health deadline, because the preceding
// steps can be slow.
func (r *run) suspendOld(ctx context.Context, rep *replica) error {
	if err := rep.volumes.TakeOverFolders(ctx, rep.Current.Name); err != nil {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	volumes := rep.point.SuspensionVolumes(rep.Current)
	volumes.Detach = rep.volumesChangingNode()
	volumes.KeepsMAC = rep.spot.Address.IsValid() && rep.node != rep.Current.Node
	if err := r.instances.Suspend(ctx, rep.Current.Name, r.site.ProtectsStart, volumes); err != nil {
		return err
	}
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
	if rep.stage < created || rep.point.IsJoint { // the data is not ready yet; promote sets the key
		return nil
	}
	return r.instances.SetBoot(ctx, rep.next.Name, rep.want.Spec.Config[inventory.BootKey])
}

// stopNew stops the new instance, because only stopped instances can be renamed. The old instance still serves.
func (r *run) stopNew(ctx context.Context, rep *replica) error {
	if rep.next.Name == rep.Instance {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return r.instances.Stop(ctx, rep.next.Name, r.want.App.VM)
}

// renameNew transfers the old instance's name and MAC addresses, and thus its IP addresses, to the new instance. Both must be stopped.
func (r *run) renameNew(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout+r.instances.StopTimeout)
	defer stop()
	var addresses map[string]string
	if rep.Steps.Has(plan.SuspendOld) {
		addresses = inventory.HardwareAddresses(rep.Current.Config) // the original MAC addresses: suspendOld has replaced them on the old instance
	}
	if aside := app.WithGeneration(rep.Instance, rep.Current.Tags.Generation); rep.Current.Name != aside {
		var err error
		rep.Current, err = r.renamed(ctx, rep.Current, aside, nil)
		if err != nil {
			return err
		}
	}
	if rep.next.Name == rep.Instance {
		return nil
	}
	if rep.stage == started { // an earlier apply started it
		if err := r.instances.Stop(ctx, rep.next.Name, r.want.App.VM); err != nil {
			return err
		}
	}
	var err error
	if rep.next.Name, err = r.instances.Rename(ctx, rep.next.Name, rep.Instance, addresses); err != nil {
		return err
	}
	rep.next.Reset()
	rep.stage = created
	if rep.inheritsAddress() {
		if err := r.instances.SetAddress(ctx, rep.next.Name, rep.spot.Address, r.containers.StaticGateway()); err != nil {
			return err
		}
	}
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
	if !rep.lacksFiles {
		return nil
	}
	return r.pushFiles(ctx, rep)
}

// renamed sets the name and MAC addresses of a stopped instance. Even after an error, it returns a copy of i with its present name.
func (s *scope) renamed(ctx context.Context, i *inventory.Instance, name string, addresses map[string]string) (*inventory.Instance, error) {
	now := *i
	var err error
	now.Name, err = s.instances.Rename(ctx, i.Name, name, addresses)
	return &now, err
}

// withStableName restores the stable name and MAC addresses of a replica's old instance, which must be stopped.
func (r *run) withStableName(ctx context.Context, rep *replica, old *inventory.Instance) (*inventory.Instance, error) {
	if !r.plan.StableNames || old.Name == rep.Instance {
		return old, nil
	}
	return r.renamed(ctx, old, rep.Instance, inventory.HardwareAddresses(old.Config))
}

func (r *run) deleteOld(ctx context.Context, rep *replica) error {
	old := *rep.Current
	if old.Running() && rep.requested.stop {
		old.State = inventory.Stopped
	}
	if err := r.deleteWithSources(ctx, rep.volumes, &old); err != nil {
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
