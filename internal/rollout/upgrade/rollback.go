package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file rolls back a major upgrade. The upgrade has only changed copies (clones) of the volumes, so the rollback deletes the new instances and
// the clones, and starts the old instances again. It finds the instances by their role tags, so it also works in a later apply.
//
// The writer is the database instance that accepts writes, and the standbys replicate it. The helper is a temporary instance that upgrades the clones.

// RollBack rolls back an upgrade that has failed before clients could connect to the new version. It can be called again after an error.
func (u *Upgrade) RollBack(ctx context.Context) error {
	a := u.app
	// The request that creates the helper may still be in progress. Wait for it, so that the helper is found and deleted.
	if err := a.Instances.Await(ctx, u.helperName, u.helperCreation); err != nil {
		return err
	}
	seen, err := a.Reader.Read(ctx, a.Want.App.Name, a.Seen)
	if err != nil {
		return err
	}
	if slices.Contains(seen.Unreachable(), u.Writer.Task.Current.Name) { // only the writer must be reachable; standbys may be offline
		return checkReachable(seen)
	}

	for _, i := range seen.WithRole(app.OldWriter) {
		// After a failed stop, the instance runs but may not serve. Treat it as stopped, so that restartOldVersion restarts it.
		if i.Running() && u.hasRequestedStop {
			i.State = inventory.Stopped
		}
	}
	return a.rollBack(ctx, seen)
}

// rollBack runs the steps of the rollback, in the order of plan.UpgradeBack, on the instances that are tagged with a role.
func (a *App) rollBack(ctx context.Context, seen inventory.App) error {
	// The writer comes first, so that it is restarted first. Otherwise a standby with stale data could become the writer.
	old := slices.DeleteFunc(seen.WithRole(app.OldWriter, app.OldStandby), func(i *inventory.Instance) bool { return i.Unreachable() })
	r := &rollback{App: a, seen: seen, old: old}
	steps := map[plan.Step]func(context.Context) error{
		plan.DeleteUpgraded:    r.deleteUpgraded,
		plan.DeleteClones:      r.deleteClones,
		plan.RestartOldVersion: r.restartOldVersion,
		plan.ClearRoles:        r.clearRoles,
	}

	t := plan.Task{Instance: a.Want.App.Name} // only supplies the name for the messages
	for _, step := range plan.UpgradeBack {
		a.Log(ctx, "roll back: "+step.Text(t), step.LogFields())
		if err := steps[step](ctx); err != nil {
			return fmt.Errorf("could not %s: %w", step.Failure(t), err)
		}
	}
	return nil
}

// rollback holds the state that the steps of a rollback share.
type rollback struct {
	*App
	seen            inventory.App
	old             []*inventory.Instance // the reachable instances of the old version, with the writer first
	deleteClonesErr error                 // set by deleteClones, and reported by clearRoles
}

// deleteUpgraded deletes the helper and the new writer. A new writer that is already tagged as the active instance (promoted) loses that tag
// first. Otherwise, if the deletion fails, the next apply would finish the upgrade instead of rolling it back.
func (r *rollback) deleteUpgraded(ctx context.Context) error {
	for _, i := range r.seen.WithRole(app.Helper, app.NewWriter) {
		if i.Promoted() {
			serverSupportsAutorestart := r.Site.Boot.CanAutorestart
			if err := r.Instances.Demote(ctx, i, serverSupportsAutorestart); err != nil {
				return err
			}
		}
		if i.Tags.Upgrade == app.NewWriter { // its volumes may already be tagged as the current data, even though the instance isn't promoted
			if err := r.Volumes.MarkUnneeded(ctx, i); err != nil {
				return err
			}
		}
		if err := r.Instances.Discard(ctx, i.Name); err != nil {
			return err
		}
	}
	return nil
}

// deleteClones deletes the copies of the old writer's volumes. A failed deletion is reported later, by clearRoles, because a copy that is still in
// progress must not keep the old version from restarting.
func (r *rollback) deleteClones(ctx context.Context) error {
	for _, i := range r.seen.WithRole(app.OldWriter) {
		if err := r.Volumes.CheckClones(ctx, i); err != nil { // fails if clients may have written to a clone
			return err
		}
		r.deleteClonesErr = r.Volumes.DeleteClones(ctx, i)
	}
	return nil
}

// restartOldVersion brings all old instances back into service if the upgrade has begun to stop any of them. If the writer fails to start, it leaves
// the standbys stopped, so that none of them becomes the writer with stale data.
func (r *rollback) restartOldVersion(ctx context.Context) error {
	wasAskedToStop := func(i *inventory.Instance) bool {
		ranSinceSuspension, mayBeStopping := i.WasSuspended(), i.Config[app.KeyStopping] != ""
		return !i.Running() || ranSinceSuspension || mayBeStopping
	}
	if !slices.ContainsFunc(r.old, wasAskedToStop) {
		return nil
	}

	errs := make([]error, len(r.old))
	for n, i := range r.old {
		r.old[n], errs[n] = r.restart(ctx, i)
		if errs[n] != nil && i.Tags.Upgrade == app.OldWriter {
			break
		}
	}
	return errors.Join(errs...)
}

// restart restores an old instance's name and addresses, starts it, and waits until it is healthy.
func (r *rollback) restart(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
	if err := r.finishStop(ctx, i); err != nil {
		return nil, err
	}

	// The upgrade suspends the instances that it stops, so that nothing starts them, even after a reboot. Undo that first, also
	// for an instance that has been started by hand since then (WasSuspended).
	old := *i
	if i.Suspended || i.WasSuspended() {
		if err := r.Instances.StopCleanly(ctx, i.Name); err != nil {
			return nil, err
		}
		// If instances keep their names through updates, the old instance has given up its name for the new one.
		if name := r.Plan.Instances()[i.Tags.Replica]; r.Plan.StableNames && name != "" && name != i.Name {
			old.Name = name
			if _, err := r.Instances.Rename(ctx, i.Name, old.Name, inventory.HardwareAddresses(i.Config)); err != nil {
				return nil, err
			}
		}
		if err := r.Instances.EndSuspension(ctx, old.Name); err != nil {
			return nil, err
		}
	}

	restarted, err := r.Restart(ctx, &old)
	if err != nil {
		return nil, err
	}
	r.Router.Announce(ctx) // give dependent Apps its address
	if i.Tags.Upgrade == app.OldWriter {
		err = r.Router.Point(ctx, restarted) // send the clients to it
	}
	return restarted, err
}

// finishStop stops an instance that the upgrade already asked to shut down. Otherwise it could pass its health check and then stop. If Incus
// fails to stop it for a reason that is not temporary, finishStop only logs that, and leaves the verdict to the health check.
func (r *rollback) finishStop(ctx context.Context, i *inventory.Instance) error {
	if i.Config[app.KeyStopping] == "" {
		return nil
	}
	err := retry.WhileBusy(ctx, r.Clock, r.Clock.Now().Add(retry.CleanStopTimeout), func() error { return r.Instances.StopCleanly(ctx, i.Name) })
	if err == nil {
		return r.tagStopping(ctx, i, "")
	}
	if retry.Temporary(err) {
		return fmt.Errorf("could not stop %s: %w", i.Name, err)
	}
	r.Log(ctx, i.Name+" did not stop; check whether it still serves", map[string]any{"cause": err.Error()})
	return nil
}

// clearRoles removes the role tags. It is the last step, because a later apply needs the tags to resume an interrupted rollback.
func (r *rollback) clearRoles(ctx context.Context) error {
	if r.deleteClonesErr != nil {
		return fmt.Errorf("the old version is running, but the volume copies made for the upgrade could not be deleted: %w", r.deleteClonesErr)
	}
	if err := checkReachable(r.seen); err != nil {
		return err
	}
	for _, i := range slices.Backward(r.old) {
		if err := r.setRole(ctx, i, ""); err != nil {
			return err
		}
	}
	return nil
}

// checkReachable returns an error if an instance is on an offline node, because the upgrade's progress is then unknown.
func checkReachable(seen inventory.App) error {
	if unreachable := seen.Unreachable(); len(unreachable) > 0 {
		return fmt.Errorf("%w: Incus can't reach the node of %s, so the progress of the upgrade is unknown",
			inventory.ErrOffline, inventory.Joined(unreachable))
	}
	return nil
}
