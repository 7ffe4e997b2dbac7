package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// resolveUpgrade handles an unfinished upgrade. If the new instance is promoted, it deletes the old instances. Otherwise it rolls back.
func (r *run) resolveUpgrade(ctx context.Context) error {
	if !r.seen.Upgrading() {
		return nil
	}
	doing, resolve := "roll back an interrupted major upgrade", r.restoreOldVersion
	if r.seen.Upgraded() != nil {
		doing, resolve = "delete the instances of the old major version", r.retireOldVersion
	}
	r.upgradeUndone = r.seen.Upgraded() == nil
	err := r.checkReachable()
	if err == nil {
		err = resolve(ctx)
	}
	if err == nil {
		err = r.replan(ctx)
	}
	if err == nil && r.plan.Strategy == plan.Refused {
		err = fmt.Errorf("%w: %s", inventory.ErrRefused, r.plan.Reason)
	}
	if err != nil {
		return r.stopped(doing, "", err)
	}
	return nil
}

// checkReachable returns an error if an instance is on an offline node, because the upgrade's progress is then unknown.
func (r *run) checkReachable() error {
	if hidden := r.seen.Unreachable(); len(hidden) > 0 {
		return fmt.Errorf("%w: Incus can't reach the node of %s, so the progress of the upgrade is unknown", inventory.ErrOffline, inventory.Joined(hidden))
	}
	return nil
}

// replan reads the App again and plans the rest of the run. New instances keep the generations and nodes of the previous plan.
func (r *run) replan(ctx context.Context) error {
	seen, err := r.Observe(ctx, r.want.App.Name, r.seen)
	if err != nil {
		return err
	}
	known, nodes := map[string]int{}, map[string]string{}
	maps.Copy(known, r.want.Prior.Generations)
	for _, rep := range r.replicas {
		if nodes[rep.Replica.Key] = rep.node; rep.Action == plan.Replace {
			known[rep.Replica.Key] = rep.Generation - 1
		}
	}
	plan.FindDrift(seen, r.plan.Rendered)
	r.want.Prior.Generations, r.seen, r.endpoint.Before, r.replicas = known, seen, seen, nil
	r.plan = plan.Decide(r.kind, r.want, seen, r.plan.Rendered)
	for _, t := range r.plan.Tasks {
		rep := r.newReplica(t)
		rep.node = cmp.Or(rep.node, nodes[t.Replica.Key])
		r.replicas = append(r.replicas, rep)
	}
	return nil
}

// retireOldVersion deletes the instances of the old version. It keeps the volumes of the writer.
func (r *run) retireOldVersion(ctx context.Context) error {
	old := r.seen.WithRole(app.OldStandby, app.OldWriter)
	for _, i := range old {
		if i.Running || i.WasSuspended() {
			return fmt.Errorf("the old instance %s was started after its data was copied for the upgrade, so it may have changes that %s lacks. "+
				"Save these changes, stop the instance, and run `incus config unset %s %s`", i.Name, r.seen.Upgraded().Name, i.Name, app.KeyHeld)
		}
	}
	r.announcer.AnnounceAll(ctx)
	for _, i := range old {
		if err := r.retireOld(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) retireOld(ctx context.Context, i *inventory.Instance) error {
	if i.Tags.Upgrade == app.OldStandby {
		if err := r.volumes.DiscardDuplicates(ctx, i, r.seen.Upgraded()); err != nil {
			return err
		}
		if err := r.instances.Delete(ctx, i); err != nil {
			return err
		}
		return r.volumes.DeleteGeneration(ctx, i)
	}
	names, err := r.volumes.KeepReplaced(ctx, i)
	if err != nil {
		return err
	}
	r.warn("Old data kept", "the data of version %s is kept in volume %s. After %s (rollout.keep_old_for), the next apply that changes the App deletes it.",
		i.Tags.Version, inventory.Joined(names), retry.Text(r.want.Rollout.KeepOldFor))
	return r.instances.Delete(ctx, i)
}

// resolveUpgrade tags the volumes of an unfinished upgrade, so that recreating the App doesn't mix the data of two major versions.
func (d *destruction) resolveUpgrade(ctx context.Context) error {
	upgraded := d.app.Upgraded()
	for _, i := range d.app.WithRole(app.OldStandby, app.OldWriter) {
		var err error
		switch next := d.app.WithRole(app.NewWriter); {
		case upgraded == nil && len(next) > 0 && i.Tags.Upgrade == app.OldWriter:
			err = d.volumes.DiscardDuplicates(ctx, next[0], i)
		case upgraded == nil, i.Running, i.WasSuspended(): // keep its volumes: they may have the latest data
		case i.Tags.Upgrade == app.OldStandby:
			err = d.volumes.DiscardDuplicates(ctx, i, upgraded)
		default:
			_, err = d.volumes.KeepReplaced(ctx, i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rollBackUpgrade undoes a major upgrade that failed before clients could connect to the new version.
func (r *run) rollBackUpgrade(ctx context.Context, rep *replica, cause error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	failure := withOutput(r.failure(cause))
	if rep.stage >= started {
		failure.Output = r.lastOutput(ctx, rep.next.Name)
	}
	if lost := r.lostLock(ctx); lost != nil {
		return r.lost(failure, errors.Join(lost, cause))
	}
	r.log(ctx, "roll back", map[string]any{"cause": cause.Error()})
	failure.Advice = fixAndApply
	if err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.undoUpgrade(ctx, rep) }); err != nil {
		failure.Kind = ErrRollbackFailed
		failure.Now = []string{fmt.Sprintf("The rollback is incomplete: %s.", err), "The old data is unchanged. The next apply continues from here."}
		return failure
	}
	failure.Kind = errors.Join(ErrRolledBack, failure.Kind)
	failure.Now = []string{"The old version still runs with all its data. There was no downtime."}
	if !rep.stopped.IsZero() {
		r.noteDowntime(rep, r.Clock.Now().Sub(rep.stopped))
		failure.Now = []string{"The old version runs again with all its data."}
	}
	return failure
}

func (r *run) undoUpgrade(ctx context.Context, rep *replica) error {
	for name, creation := range map[string]*instance.Creation{rep.helper.name: rep.helper.creation, rep.next.Name: rep.creation} {
		if creation == nil {
			continue
		}
		if _, err := r.instances.Find(ctx, name, creation); err != nil { // waits if the server is still creating the instance
			return err
		}
	}
	if err := r.demotePromoted(ctx, rep); err != nil {
		return err
	}
	rep.stage = untouched // don't demote again on a retry: by then, the name may refer to the old instance
	if err := r.replan(ctx); err != nil {
		return err
	}
	if slices.Contains(r.seen.Unreachable(), rep.Current.Name) { // only the writer must be reachable; standbys may be offline
		return r.checkReachable()
	}
	for _, i := range r.seen.WithRole(app.OldWriter) {
		i.Running = i.Running && rep.stopped.IsZero() // after a failed stop, the instance runs but may not serve
	}
	return r.restoreOldVersion(ctx)
}

// restoreOldVersion deletes everything that an upgrade created, and starts the old instances. It removes their role tags last, so that a
// later apply can resume an interrupted rollback.
func (r *run) restoreOldVersion(ctx context.Context) error {
	for _, i := range r.seen.WithRole(app.Helper, app.NewWriter) {
		if i.Tags.Upgrade == app.NewWriter { // its volumes may already be promoted, even though the instance isn't
			if err := r.volumes.Forgo(ctx, i); err != nil {
				return err
			}
		}
		if err := r.instances.Discard(ctx, i.Name); err != nil {
			return err
		}
	}
	var undeleted error // reported after the old version has started: a copy that is still in progress must not block the restart
	for _, i := range r.seen.WithRole(app.OldWriter) {
		if err := r.volumes.CheckClones(ctx, i); err != nil {
			return err
		}
		undeleted = r.volumes.DeleteClones(ctx, i)
	}
	old := r.seen.WithRole(app.OldWriter, app.OldStandby) // start the writer first, or a standby with stale data could be promoted
	old = slices.DeleteFunc(old, func(i *inventory.Instance) bool { return i.Unreachable })
	if slices.ContainsFunc(old, func(i *inventory.Instance) bool {
		return !i.Running || i.WasSuspended() || i.Config[app.KeyStopping] != ""
	}) {
		errs := make([]error, len(old))
		for n, i := range old {
			if old[n], errs[n] = r.restartOld(ctx, i); errs[n] != nil && i.Tags.Upgrade == app.OldWriter {
				break
			}
		}
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	if undeleted != nil {
		return fmt.Errorf("the old version is running, but the volume copies made for the upgrade could not be deleted: %w", undeleted)
	}
	if err := r.checkReachable(); err != nil {
		return err
	}
	for _, i := range slices.Backward(old) {
		if err := r.setRole(ctx, i, ""); err != nil {
			return err
		}
	}
	return nil
}

// restartOld restores an old instance's name and addresses, starts it, and waits until it is healthy.
func (r *run) restartOld(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
	if err := r.finishStop(ctx, i); err != nil {
		return nil, err
	}
	old := *i
	if i.Suspended || i.WasSuspended() {
		if err := r.instances.StopCleanly(ctx, i.Name); err != nil {
			return nil, err
		}
		if name := r.plan.Instances()[i.Tags.Replica]; r.plan.StableNames && name != "" && name != i.Name {
			old.Name = name
			if _, err := r.instances.Rename(ctx, i.Name, old.Name, inventory.HardwareAddresses(i.Config)); err != nil {
				return nil, err
			}
		}
		if err := r.instances.EndSuspension(ctx, old.Name); err != nil {
			return nil, err
		}
	}
	a := r.oldApp(i.Tags.Replica)
	a.Health = nil // the user's health check may need standbys that haven't started yet
	now, _, err := r.restart(ctx, a, &old, 0, r.rollbackLimit())
	if err != nil {
		return nil, err
	}
	r.announcer.AnnounceAll(ctx)
	if i.Tags.Upgrade == app.OldWriter {
		err = r.endpoint.Switch(ctx, now)
	}
	return now, err
}

// finishStop stops an instance that the upgrade already asked to shut down. Otherwise it could pass its health check and then stop.
func (r *run) finishStop(ctx context.Context, i *inventory.Instance) error {
	if i.Config[app.KeyStopping] == "" {
		return nil
	}
	err := retry.WhileBusy(ctx, r.Clock, r.Clock.Now().Add(retry.CleanStopLimit), func() error { return r.instances.StopCleanly(ctx, i.Name) })
	if err == nil {
		return r.tagStopping(ctx, i, "")
	}
	if retry.Temporary(err) {
		return fmt.Errorf("could not stop %s: %w", i.Name, err)
	}
	r.log(ctx, i.Name+" did not stop; check whether it still serves", map[string]any{"cause": err.Error()})
	return nil
}
