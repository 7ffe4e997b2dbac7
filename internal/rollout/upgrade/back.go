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

// Back undoes an upgrade that has failed before clients could connect to the new version. It can be called again after an error.
func (u *Upgrade) Back(ctx context.Context) error {
	a := u.app
	if err := a.Instances.Await(ctx, u.helper, u.creation); err != nil {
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
		if i.Running() && u.stopping { // after a failed stop, the instance runs but may not serve
			i.State = inventory.Stopped
		}
	}
	return a.back(ctx, seen)
}

// back takes the steps of plan.UpgradeBack for the instances that have a role.
func (a *App) back(ctx context.Context, seen inventory.App) error {
	// The writer comes first. Otherwise a standby with stale data could be promoted.
	old := slices.DeleteFunc(seen.WithRole(app.OldWriter, app.OldStandby), func(i *inventory.Instance) bool { return i.Unreachable() })
	b := &undo{App: a, seen: seen, old: old}
	functions := map[plan.Step]func(context.Context) error{
		plan.DeleteUpgraded:    b.deleteUpgraded,
		plan.DeleteClones:      b.deleteClones,
		plan.RestartOldVersion: b.restartOldVersion,
		plan.ClearRoles:        b.clearRoles,
	}
	t := plan.Task{Instance: a.Want.App.Name}
	for _, step := range plan.UpgradeBack {
		a.Log(ctx, "roll back: "+step.Text(t), step.LogFields())
		if err := functions[step](ctx); err != nil {
			return fmt.Errorf("could not %s: %w", step.Failure(t), err)
		}
	}
	return nil
}

// undo is the rollback of an upgrade.
type undo struct {
	*App
	seen      inventory.App
	old       []*inventory.Instance // the reachable instances of the old version
	undeleted error                 // why a copy of the data could not be deleted
}

// deleteUpgraded deletes the helper and the new writer. It demotes the writer first, so that the next apply doesn't finish the upgrade.
func (b *undo) deleteUpgraded(ctx context.Context) error {
	for _, i := range b.seen.WithRole(app.Helper, app.NewWriter) {
		if i.Promoted() {
			if err := b.Instances.Demote(ctx, i, b.Site.Boot.Restarts); err != nil {
				return err
			}
		}
		if i.Tags.Upgrade == app.NewWriter { // its volumes may already be promoted, even though the instance isn't
			if err := b.Volumes.MarkUnneeded(ctx, i); err != nil {
				return err
			}
		}
		if err := b.Instances.Discard(ctx, i.Name); err != nil {
			return err
		}
	}
	return nil
}

// deleteClones leaves it to clearRoles to report a failed deletion: a copy that is still in progress must not block the restart.
func (b *undo) deleteClones(ctx context.Context) error {
	for _, i := range b.seen.WithRole(app.OldWriter) {
		if err := b.Volumes.CheckClones(ctx, i); err != nil {
			return err
		}
		b.undeleted = b.Volumes.DeleteClones(ctx, i)
	}
	return nil
}

func (b *undo) restartOldVersion(ctx context.Context) error {
	stopped := func(i *inventory.Instance) bool {
		return !i.Running() || i.WasSuspended() || i.Config[app.KeyStopping] != ""
	}
	if !slices.ContainsFunc(b.old, stopped) {
		return nil
	}
	errs := make([]error, len(b.old))
	for n, i := range b.old {
		b.old[n], errs[n] = b.restart(ctx, i)
		if errs[n] != nil && i.Tags.Upgrade == app.OldWriter {
			break
		}
	}
	return errors.Join(errs...)
}

// restart restores an old instance's name and addresses, starts it, and waits until it is healthy.
func (b *undo) restart(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
	if err := b.finishStop(ctx, i); err != nil {
		return nil, err
	}
	old := *i
	if i.Suspended || i.WasSuspended() {
		if err := b.Instances.StopCleanly(ctx, i.Name); err != nil {
			return nil, err
		}
		if name := b.Plan.Instances()[i.Tags.Replica]; b.Plan.StableNames && name != "" && name != i.Name {
			old.Name = name
			if _, err := b.Instances.Rename(ctx, i.Name, old.Name, inventory.HardwareAddresses(i.Config)); err != nil {
				return nil, err
			}
		}
		if err := b.Instances.EndSuspension(ctx, old.Name); err != nil {
			return nil, err
		}
	}
	now, err := b.Restart(ctx, &old)
	if err != nil {
		return nil, err
	}
	b.Router.Announce(ctx)
	if i.Tags.Upgrade == app.OldWriter {
		err = b.Router.Point(ctx, now)
	}
	return now, err
}

// finishStop stops an instance that the upgrade already asked to shut down. Otherwise it could pass its health check and then stop.
func (b *undo) finishStop(ctx context.Context, i *inventory.Instance) error {
	if i.Config[app.KeyStopping] == "" {
		return nil
	}
	err := retry.WhileBusy(ctx, b.Clock, b.Clock.Now().Add(retry.CleanStopTimeout), func() error { return b.Instances.StopCleanly(ctx, i.Name) })
	if err == nil {
		return b.tagStopping(ctx, i, "")
	}
	if retry.Temporary(err) {
		return fmt.Errorf("could not stop %s: %w", i.Name, err)
	}
	b.Log(ctx, i.Name+" did not stop; check whether it still serves", map[string]any{"cause": err.Error()})
	return nil
}

// clearRoles comes last, so that a later apply can resume an interrupted rollback.
func (b *undo) clearRoles(ctx context.Context) error {
	if b.undeleted != nil {
		return fmt.Errorf("the old version is running, but the volume copies made for the upgrade could not be deleted: %w", b.undeleted)
	}
	if err := checkReachable(b.seen); err != nil {
		return err
	}
	for _, i := range slices.Backward(b.old) {
		if err := b.setRole(ctx, i, ""); err != nil {
			return err
		}
	}
	return nil
}

// checkReachable returns an error if an instance is on an offline node, because the upgrade's progress is then unknown.
func checkReachable(seen inventory.App) error {
	if hidden := seen.Unreachable(); len(hidden) > 0 {
		return fmt.Errorf("%w: Incus can't reach the node of %s, so the progress of the upgrade is unknown", inventory.ErrOffline, inventory.Joined(hidden))
	}
	return nil
}
