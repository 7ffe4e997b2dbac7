package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// leaveOld switches traffic to another replica before the old instance stops. If no other replica is running, the App is down until the new
// instance serves.
func (r *run) leaveOld(ctx context.Context, rep *replica) error {
	other := r.another(rep)
	if other != nil {
		if err := r.endpoint.Follow(ctx, rep.Current, other); err != nil {
			return err
		}
	}
	if err := r.announcer.Announce(ctx, nil, []*inventory.Instance{rep.Current}); err != nil || other == nil {
		return err
	}
	return r.drainer.Drain(ctx, rep.Current)
}

// another returns a running instance of a replica other than rep, or nil. It skips replicas added by this apply, which a rollback
// would delete.
func (r *run) another(rep *replica) *inventory.Instance {
	for _, other := range r.replicas {
		i := other.Current
		if other.stage == settled || other.Action == plan.Start {
			i = other.next.Seen
		}
		if other != rep && other.Action != plan.Skip && other.Action != plan.Create && i != nil && i.Running {
			return i
		}
	}
	return nil
}

func (r *run) drainOld(ctx context.Context, rep *replica) error {
	if rep.Current == nil || !rep.stopped.IsZero() {
		return nil
	}
	return r.drainer.Drain(ctx, rep.Current)
}

// stopOld stops the old instance, but keeps it for a rollback.
func (r *run) stopOld(ctx context.Context, rep *replica) error {
	if rep.Current == nil || r.plan.Class.Atomic() && !rep.stopped.IsZero() {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	rep.stopped, rep.next.Urgent = r.Clock.Now(), true // set first, because Stop can take effect even if it returns an error
	if err := r.instances.Stop(ctx, rep.Current.Name, r.want.App.VM); err != nil {
		return err
	}
	if r.plan.Class == app.ExclusiveHolder && rep.Current.WasSuspended() {
		return r.instances.EndSuspension(ctx, rep.Current.Name) // a user has started the suspended instance: keep its current data
	}
	return nil
}

// snapshotOld takes snapshots of the stopped old instance's volumes, for a rollback. If an interrupted apply already took them,
// snapshotOld restores the volumes first, because a discarded candidate may have changed the data.
func (r *run) snapshotOld(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	switch {
	case !rep.Current.Suspended:
		if err := rep.volumes.DeleteUpdateSnapshots(ctx, rep.Current); err != nil { // the snapshots are outdated, because the instance has run since they were taken
			return err
		}
	case rep.Candidate != nil:
		return nil // don't restore: this run reuses the interrupted apply's candidate, along with its data
	default:
		if err := rep.volumes.Restore(ctx, rep.Current); err != nil {
			return err
		}
	}
	return rep.volumes.Snapshot(ctx, volume.UpdateSnapshot(rep.Current.Tags))
}

// copyOld copies the data that moves to another pool or node. It may take long and can be cancelled.
func (r *run) copyOld(ctx context.Context, rep *replica) error { return rep.volumes.Copy(ctx) }

// suspendOld frees the old instance's volumes and addresses for the new instance. It also resets the health deadline, because the preceding
// steps can be slow.
func (r *run) suspendOld(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchLimit)
	defer stop()
	volumes := instance.Volumes{Untouched: rep.volumes.Untouched(rep.Current), Detach: rep.travellingVolumes()}
	if err := r.instances.Suspend(ctx, rep.Current.Name, r.site.ProtectsStart, volumes); err != nil {
		return err
	}
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
	if rep.stage < created {
		return nil
	}
	return r.instances.SetBoot(ctx, rep.next.Name, rep.want.Spec.Config[inventory.BootKey])
}

// stopNew stops the new instance, because only stopped instances can be renamed. The old instance still serves.
func (r *run) stopNew(ctx context.Context, rep *replica) error {
	if rep.next.Name == rep.Instance {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	return r.instances.Stop(ctx, rep.next.Name, r.want.App.VM)
}

// renameNew transfers the old instance's name and MAC addresses, and thus its IP addresses, to the new instance. Both must be stopped.
func (r *run) renameNew(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchLimit+r.instances.StopTimeout)
	defer stop()
	var addresses map[string]string
	if r.plan.Class == app.ExclusiveHolder {
		addresses = inventory.HardwareAddresses(rep.Current.Config) // the original MAC addresses: suspendOld has replaced them on the old instance
	}
	if aside := app.WithGeneration(rep.Instance, rep.Current.Tags.Generation); rep.Current.Name != aside {
		if err := r.renameOld(ctx, rep, aside, nil); err != nil {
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
	push := r.pushesAfterRename(rep)
	var err error
	if rep.next.Name, err = r.instances.Rename(ctx, rep.next.Name, rep.Instance, addresses); err != nil {
		return err
	}
	rep.next.Reset()
	rep.stage = created
	rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
	if !push {
		return nil
	}
	return r.pushFiles(ctx, rep)
}

// renameOld sets the name and MAC addresses of the old instance, which must be stopped.
func (r *run) renameOld(ctx context.Context, rep *replica, name string, addresses map[string]string) error {
	old := *rep.Current
	var err error
	old.Name, err = r.instances.Rename(ctx, old.Name, name, addresses)
	rep.Current = &old
	return err
}

// deleteOld deletes the old instance. The pre-update volume snapshots are deleted too, unless the update changed the image.
func (r *run) deleteOld(ctx context.Context, rep *replica) error {
	if rep.Current == nil {
		return nil
	}
	if r.plan.Class.Rolls() {
		if err := r.remove(ctx, rep.Replica.Key, rep.Current); err != nil {
			return err
		}
		rep.Current = nil
		return nil
	}
	if err := r.deleteSources(ctx, rep.volumes, rep.Current); err != nil {
		return err
	}
	rep.volumes.Settled()
	old := *rep.Current
	old.Running = false
	if err := r.instances.Delete(ctx, &old); err != nil {
		return err
	}
	rep.Current = nil
	if old.Tags.Image != r.image.Fingerprint {
		return nil // keep the snapshots; retireReplica prunes older ones
	}
	return rep.volumes.DeleteUpdateSnapshots(ctx, &old)
}

// deleteSources deletes the originals of volumes that were copied to another pool or node. Call it before deleting the old instance:
// after an interruption, the next apply finds the originals through that instance's devices.
func (r *run) deleteSources(ctx context.Context, volumes *volume.Set, old *inventory.Instance) error {
	if r.plan.Class.Rolls() {
		return nil
	}
	sources := volumes.Sources(old)
	if len(sources) == 0 {
		return nil
	}
	if err := r.instances.Detach(ctx, old, slices.Collect(maps.Keys(sources))); err != nil {
		return fmt.Errorf("could not detach the volumes of %s: %w", old.Name, err)
	}
	return volumes.DeleteSources(ctx, sources)
}
