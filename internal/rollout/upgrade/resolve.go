package upgrade

import (
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file ends a major upgrade, which may have been begun by an earlier apply that was interrupted. Resolve deletes the old instances or rolls
// back, Finish runs the final steps on the new version, and PrepareDestroy prepares the App for being destroyed instead.
//
// Seen.Upgraded returns the new writer if it is promoted, and otherwise nil. Clients may have written to a promoted writer, so there is no rollback
// from then on. WasSuspended is true for an old instance that was suspended but has been started since, so its data may be newer than the converted copy.

// Resolve handles an unfinished upgrade. If the new writer is promoted, it deletes the old instances. Otherwise it rolls the upgrade back.
func (a *App) Resolve(ctx context.Context) error {
	if err := checkReachable(a.Seen); err != nil {
		return err
	}
	promotedWriter := a.Seen.Upgraded()
	if promotedWriter == nil {
		return a.rollBack(ctx, a.Seen)
	}

	old := a.Seen.WithRole(app.OldStandby, app.OldWriter)
	for _, i := range old {
		if ranSinceSuspension := i.Running() || i.WasSuspended(); ranSinceSuspension {
			return fmt.Errorf("the old instance %s was started after its data was copied for the upgrade, so it may have changes that %s lacks. "+
				"Save these changes, stop the instance, and run `incus config unset %s %s`", i.Name, promotedWriter.Name, i.Name, app.KeySuspension)
		}
	}

	a.Router.Announce(ctx) // give dependent Apps the new writer's address
	for _, i := range old {
		if err := a.retire(ctx, i, promotedWriter); err != nil {
			return err
		}
	}
	return nil
}

// retire deletes an instance of the old version. The volumes of a standby are deleted too, while those of the writer are kept for
// rollout.keep_old_for.
func (a *App) retire(ctx context.Context, i, promotedWriter *inventory.Instance) error {
	if i.Tags.Upgrade == app.OldStandby {
		// Before the instance goes, mark those of its volumes for deletion that the new writer doesn't use.
		if err := a.Volumes.DiscardDuplicates(ctx, i, promotedWriter); err != nil {
			return err
		}
		if err := a.Instances.Delete(ctx, i); err != nil {
			return err
		}
		return a.Volumes.DeleteGeneration(ctx, i)
	}

	names, err := a.Volumes.KeepReplaced(ctx, i)
	if err != nil {
		return err
	}
	a.Warn("Old data kept", "the data of version %s is kept in volume %s. After %s (rollout.keep_old_for), the next apply that changes the App deletes it.",
		i.Tags.Version, inventory.Joined(names), retry.Text(a.Want.Rollout.KeepOldFor))
	return a.Instances.Delete(ctx, i)
}

// Finish completes an upgrade: it calls check to run the user's health check, runs the App type's final steps, and removes the role tag. Failures of
// the first two are only warnings. If there is no upgrade to finish, Finish deletes the data of old major versions once keep_old_for has passed.
func (a *App) Finish(ctx context.Context, check func(ctx context.Context, key, instance string) error) error {
	promotedWriter := a.Seen.Upgraded()
	if promotedWriter == nil {
		if err := a.Volumes.DeleteReplaced(ctx, a.Clock.Now().Add(-a.Want.Rollout.KeepOldFor)); err != nil {
			a.Warn("Cleanup incomplete", "could not delete the data of old major versions: %s. The next apply that changes the App retries this.", err)
		}
		return nil
	}

	const title = "Work left after the upgrade"
	key := promotedWriter.Tags.Replica
	name := a.Plan.Instances()[key] // this apply may have replaced the instance
	a.Log(ctx, "finish the upgrade of "+name, app.StepLogFields())
	if err := check(ctx, key, name); err != nil { // skipped before the promotion, because the instance was rejecting clients
		a.Warn(title, "%s runs the new version, but its health check fails: %s.", name, err)
	}

	notes, err := a.Upgrader.FinishUpgrade(ctx, a.Instances, a.Want.AppOf(key), name)
	if err != nil {
		a.Warn(title, "%s. Do this by hand.", errorWithOutput(err))
	}
	if len(notes) > 0 {
		a.Warn(title, "%s", strings.Join(notes, "\n"))
	}
	// Remove the role tag. Tag also writes the instance's description, so it is given the configured one.
	return a.Instances.Tag(ctx, name, a.Plan.Rendered[key].Spec.InPlace.Description, map[string]string{app.KeyUpgrade: ""})
}

// PrepareDestroy is called before an App with an unfinished upgrade is destroyed. Volumes can outlive the App, so it marks those of one version as
// discarded or replaced, to keep a new App from mixing the data of two major versions. The old version's data stays current unless the new writer
// was promoted. DiscardDuplicates(a, b) marks the volumes of a for deletion, except those that b mounts too.
func PrepareDestroy(ctx context.Context, volumes *volume.Store, seen inventory.App) error {
	promotedWriter := seen.Upgraded()
	for _, i := range seen.WithRole(app.OldStandby, app.OldWriter) {
		var err error
		switch newWriters := seen.WithRole(app.NewWriter); {
		case promotedWriter == nil && len(newWriters) > 0 && i.Tags.Upgrade == app.OldWriter:
			err = volumes.DiscardDuplicates(ctx, newWriters[0], i) // the volumes of the new writer, which was not promoted
		case promotedWriter == nil && i.Tags.Upgrade == app.OldWriter:
			err = volumes.DiscardClones(ctx, i) // the copies that were made for the upgrade
		case promotedWriter == nil, i.Running(), i.WasSuspended():
			// The upgrade has not taken effect, or the instance has run since its suspension. Keep its volumes: they may have the latest data.
		case i.Tags.Upgrade == app.OldStandby:
			err = volumes.DiscardDuplicates(ctx, i, promotedWriter) // the volumes of the standby
		default: // the old writer, after the new writer was promoted
			_, err = volumes.KeepReplaced(ctx, i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
