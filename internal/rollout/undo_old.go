package rollout

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the steps of a replica's rollback that act on the old instance: restoring its data and configuration, starting it, and switching
// traffic back to it. backActions in undo.go decides when each step is needed.
//
// u.old and u.new are the replica's old and new instance, and u.task.Current is the old instance as it was before the update. An update "suspends" an
// old instance when it stops the instance and frees its volumes and addresses for the new one.

// startOld starts an old instance that was stopped after the new one was promoted, and waits until it is healthy. Unlike in resumeOld, the instance was not
// suspended. A failure is ignored if this rollback only cleans up after an earlier apply (isLeftover), and the current apply is about to replace the instance
// anyway.
func (u *undo) startOld(ctx context.Context) error {
	_, err := u.startAndAwaitOld(ctx)
	aboutToBeReplaced := u.isLeftover && u.rep.Candidate == nil && u.rep.reached == untouched && u.rep.Creates()
	if err != nil && aboutToBeReplaced {
		u.log(ctx, "the old instance is not healthy; the update continues", map[string]any{"instance": u.old.Name, "error": err.Error()})
		return nil
	}
	return err
}

// startAndAwaitOld starts the old instance, and returns the time at which it became healthy.
func (u *undo) startAndAwaitOld(ctx context.Context) (time.Time, error) {
	now, since, err := starterOf(u.run).startOldVersion(ctx, u.old)
	if err == nil {
		u.old = now
		u.requested.stop = false // the instance no longer counts as stopped by the update
		u.isOldResumed = true
	}
	return since, err
}

// announceOld gives dependent Apps the addresses of both instances of a database, because either can be its leader while that role moves back.
func (u *undo) announceOld(ctx context.Context) error {
	u.router.KeepAnnounced(u.new)
	return u.router.Add(ctx, u.old)
}

func (u *undo) restoreData(ctx context.Context) error {
	if u.oldDisposition == plan.Removed {
		return u.restoreOld(ctx, u.scope, nil)
	}
	return u.restoreOld(ctx, u.scope, u.volumeSet)
}

// resumeOld gives the old instance its name, addresses and devices back, and starts it. It skips the health gate if the instance was already stopped
// before the update, and doesn't start an instance whose program has finished.
func (u *undo) resumeOld(ctx context.Context) error {
	var err error
	u.old, err = u.rep.old.withStableName(ctx, u.old)
	if err != nil {
		return err
	}
	if err := u.instances.EndSuspension(ctx, u.old.Name); err != nil {
		return fmt.Errorf("could not restore its devices: %w", err)
	}

	if programHasFinished := u.want.Ended; programHasFinished {
		u.old.State = inventory.Stopped
		u.isOldResumed = true
		return nil
	}
	if u.oldWasDown {
		if err := u.pointStore().Start(ctx, []*inventory.Instance{u.old}); err != nil {
			u.log(ctx, "could not start "+u.old.Name, map[string]any{"error": err.Error()})
		}
		u.old.State = inventory.Stopped // it has passed no health gate, so routeToOld must not send it traffic
		u.isOldResumed = true
		return nil
	}

	since, err := u.startAndAwaitOld(ctx)
	if stoppedAt := u.rep.stopped; err == nil && !stoppedAt.IsZero() {
		u.recordDowntime(u.rep.Replica.Key, since.Sub(stoppedAt))
	}
	return err
}

// routeToOld switches the endpoint to the restarted old instance, whose address may have changed.
func (u *undo) routeToOld(ctx context.Context) error {
	u.router.ResetOverrides(u.old.Name, u.rep.Instance) // from now on, dependent Apps use either instance only if it is active
	if !u.old.Running() {
		return nil
	}
	return u.router.Point(ctx, u.old)
}

// deleteSnapshots deletes the volume copies and the snapshots that the update made for this replica.
func (u *undo) deleteSnapshots(ctx context.Context) error {
	u.volumeSet.DeleteCopies(ctx)

	// Delete snapshots only if an update of this replica alone has taken them. Otherwise, any with the expected name may belong to an earlier restore point.
	// Such an update is either this apply, which then sets point.ApplyID, or an interrupted one that has left the old instance suspended. SuspendedFor is
	// not empty if that suspension was for the restore point of a whole group instead.
	if old := u.task.Current; u.rep.point.ApplyID == "" && (!old.Suspended || old.SuspendedFor() != "") {
		return nil
	}
	return u.pointStore().DeleteBefore(ctx, u.old, u.volumeSet)
}

var errNoPrevious = errors.New("the previous configuration is unknown")

// reloadPrevious undoes an in-place update of an instance's configuration files. The files can contain the addresses of the Apps that it depends on (its
// upstreams). These also get their previous values, unless the update changed Binding, the settings for rendering them. The current addresses are used then.
func (u *undo) reloadPrevious(ctx context.Context) error {
	r, rep := u.run, u.rep
	if rep.want.Previous == nil {
		return errNoPrevious
	}

	previous, previousApp := rep.want.Previous.Rendered(), r.want.Prior.Config.AppOf(rep.Replica.Key)
	previousApp.Secrets = rep.next.App.Secrets // state has no secrets, but a reload may need a password

	previousUpstreams, err := inventory.UpstreamsOf(rep.Current.Config)
	binding := previous.Spec.InPlace.Binding
	sameBinding := binding != "" && binding == rep.want.Spec.InPlace.Binding && binding == rep.Current.Config[app.KeyBinding]
	if err != nil || !sameBinding {
		return rep.inPlace.reload(ctx, previousApp, previous)
	}
	return rep.inPlace.configureUpstreams(ctx, previousApp, previous, previousUpstreams)
}

// configurePrevious restores the instance's previous Incus settings.
func (u *undo) configurePrevious(ctx context.Context) error {
	if u.rep.want.Previous == nil {
		return errNoPrevious
	}
	return u.rep.inPlace.configure(ctx, u.rep.want.Previous.Rendered(), u.task.Current.Tags.Version)
}
