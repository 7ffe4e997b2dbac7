package rollout

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// An earlier apply may have been interrupted at any point. This apply continues with candidates that still match the configuration, and
// deletes the others.

// continuePromoted treats instances that an interrupted apply promoted as if this run had promoted them, so that a rollback covers them
// too. It skips replicas whose old instance is already deleted.
func (r *run) continuePromoted() {
	if !r.plan.Has(plan.Replace) || !r.plan.Class.Atomic() {
		return
	}
	for _, rep := range r.replicas {
		if rep.Action != plan.Leave || rep.Current == nil || len(rep.Discard) == 0 {
			continue
		}
		old := rep.Discard[len(rep.Discard)-1]
		if old.Tags.Phase != app.Active {
			continue
		}
		rep.next.Seen, rep.next.Run, rep.next.Started = rep.Current, rep.Current.Config[app.KeyRun], true
		rep.Current, rep.stage = old, promoted
		if !old.Running {
			rep.stopped = r.Clock.Now()
		}
	}
}

// removeLeftovers deletes the instances that earlier applies left behind and this run can't reuse. This frees their names for new instances.
func (r *run) removeLeftovers(ctx context.Context) error {
	for _, rep := range r.replicas {
		for _, i := range rep.Discard {
			if i.Tags.Phase != app.Candidate {
				continue
			}
			if err := r.removeCandidate(ctx, rep, i); err != nil {
				return r.stopped("delete an instance that an earlier apply left behind", "", err)
			}
		}
		rep.volumes = r.volumes.OfTask(r.seen, rep.Task, rep.node)
		if !r.plan.StableNames || !rep.creates() {
			continue
		}
		// An old instance that an interrupted apply didn't get to delete may still have the name that the new instance needs.
		for n, i := range rep.Discard {
			if i.Tags.Phase == app.Candidate || i.Name != rep.Instance {
				continue
			}
			if err := r.retireInstance(ctx, rep, i); err != nil {
				return r.stopped("delete "+i.Name+", which an earlier apply has replaced", i.Name, err)
			}
			rep.Discard = slices.Delete(slices.Clone(rep.Discard), n, n+1)
			break
		}
	}
	return nil
}

func (r *run) removeCandidate(ctx context.Context, rep *replica, i *inventory.Instance) error {
	if err := r.removeLeftover(ctx, rep, i); err != nil {
		return r.leaveUndeletable(ctx, rep, i, err)
	}
	if rep.Current == nil {
		return r.volumes.DeleteCreatedFor(ctx, i)
	}
	return nil
}

// removeLeftover deletes an instance of an earlier apply. It first moves leadership and traffic to other instances.
func (r *run) removeLeftover(ctx context.Context, rep *replica, i *inventory.Instance) error {
	if err := r.handOverFrom(ctx, rep.Replica.Key, i); err != nil {
		return err
	}
	if err := r.announcer.Announce(ctx, nil, []*inventory.Instance{i}); err != nil {
		return err
	}
	if rep.Current != nil && i.Running {
		r.yield(ctx, i)
		if err := r.drainer.Drain(ctx, i); err != nil {
			return err
		}
	}
	if found := i.Config[app.KeyFound]; rep.Current == nil && found != "" {
		if err := r.restoreFor(ctx, i, found); err != nil {
			return err
		}
	}
	return r.remove(ctx, rep.Replica.Key, i)
}

// restoreFor stops an instance and restores its volumes from a snapshot.
func (r *run) restoreFor(ctx context.Context, i *inventory.Instance, snapshot string) error {
	if err := r.instances.Kill(ctx, i.Name); err != nil {
		return fmt.Errorf("could not stop %s: %w", i.Name, err)
	}
	return r.volumes.RestoreMounts(ctx, i, snapshot)
}

// leaveUndeletable handles a failure to delete a candidate. If the instance is undeletable, it is disabled so that the run can continue. Any
// other error is returned unchanged.
func (r *run) leaveUndeletable(ctx context.Context, rep *replica, i *inventory.Instance, cause error) error {
	if !r.instances.Undeletable(ctx, i.Name, cause) {
		return cause
	}
	if rep.Candidate == nil && rep.creates() {
		rep.Generation = max(rep.Generation, i.Tags.Generation+1)
		if !r.plan.StableNames {
			rep.Instance = app.InstanceName(r.want.App.Name, r.want.Replicas.Single(), rep.Replica.Key, rep.Generation)
		}
		rep.next.Name = r.plan.InitialName(rep.Task)
	}
	rep.planned = rep.Task
	name, err := r.disable(ctx, rep, i.Name)
	if err != nil {
		return fmt.Errorf("%w. Detaching its volumes and addresses also failed: %w", cause, err)
	}
	r.warn("Instance not deleted", "instance %s can't be deleted: %s. It is stopped and no longer used. "+
		"Fix the problem on the server. The next apply tries to delete the instance again.", name, cause)
	return nil
}

// disable frees the volumes, addresses and stable name of an undeletable instance. It returns the instance's possibly new name.
func (r *run) disable(ctx context.Context, rep *replica, name string) (string, error) {
	if err := r.instances.Disable(ctx, name); err != nil || !r.plan.StableNames || name != rep.Instance {
		return name, err
	}
	raw, _, err := r.Incus.GetInstance(ctx, name)
	if err != nil {
		return name, err
	}
	tags, _, err := app.ParseTags(raw.Config)
	if err != nil {
		return name, nil
	}
	return r.instances.Rename(ctx, name, app.WithGeneration(name, tags.Generation), nil)
}

// removeRetired deletes cluster members that an earlier apply has replaced. Other changes must wait for this, because a cluster tolerates only
// one change at a time.
func (r *run) removeRetired(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for ; len(rep.Discard) > 0; rep.Discard = rep.Discard[1:] {
		i := rep.Discard[0]
		if i.Tags.Phase == app.Candidate {
			continue // deleted by removeLeftovers
		}
		if err := r.removeLeftover(ctx, rep, i); err != nil {
			return err
		}
	}
	return nil
}

// finishMove deletes the old instance and source volumes that an interrupted move to another pool or node left behind. They would be in the
// way if this apply moves the data back.
func (r *run) finishMove(ctx context.Context, rep *replica) error {
	if !rep.volumes.Moves() {
		return nil
	}
	staying := rep.Task
	staying.Action = plan.Leave
	volumes := r.volumes.OfTask(r.seen, staying, rep.Current.Node)
	for _, i := range rep.Discard {
		if i.Tags.Phase != app.Active {
			continue
		}
		if err := r.deleteSources(ctx, volumes, i); err != nil {
			return err
		}
		if err := r.instances.Delete(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// resume restores the old instance's data and devices, and restarts it. The new instance must have released them. resume returns the
// old instance and the time it became healthy. It skips the health gate if the instance was already stopped before the update.
func (r *run) resume(ctx context.Context, rep *replica) (*inventory.Instance, time.Time, error) {
	old := rep.Current
	if err := r.instances.Stop(ctx, old.Name, r.want.App.VM); err != nil {
		return nil, time.Time{}, fmt.Errorf("could not stop %s to restore its data: %w", old.Name, err)
	}
	raw, _, err := r.Incus.GetInstance(ctx, old.Name)
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("could not read %s: %w", old.Name, err)
	}
	if inventory.IsSuspended(raw) {
		if err := rep.volumes.Restore(ctx, old); err != nil {
			return nil, time.Time{}, err
		}
	}
	if err := r.restoreName(ctx, rep); err != nil {
		return nil, time.Time{}, err
	}
	if err := r.instances.EndSuspension(ctx, rep.Current.Name); err != nil {
		return nil, time.Time{}, fmt.Errorf("could not restore the devices of %s: %w", rep.Current.Name, err)
	}
	if rep.StartsFirst() {
		// The instance was already stopped before the update, so a failure to start it doesn't fail the rollback.
		if err := r.instances.Start(ctx, rep.Current.Name); err != nil {
			r.log(ctx, "could not start "+rep.Current.Name, map[string]any{"error": err.Error()})
		}
		return rep.Current, time.Time{}, nil
	}
	return r.restart(ctx, r.want.AppOf(rep.Replica.Key), rep.Current, r.want.Rollout.MinHealthyTime, r.rollbackLimit())
}

// restoreName restores the stable name and MAC addresses of the old instance, which must be stopped.
func (r *run) restoreName(ctx context.Context, rep *replica) error {
	if !r.plan.StableNames || rep.Current.Name == rep.Instance {
		return nil
	}
	return r.renameOld(ctx, rep, rep.Instance, inventory.HardwareAddresses(rep.Current.Config))
}

// rollbackLimit returns how long an old instance may take to become healthy again. It can be longer than the limit for new instances.
func (r *run) rollbackLimit() time.Duration {
	return max(r.want.Rollout.HealthyDeadline, retry.RollbackHealthLimit)
}
