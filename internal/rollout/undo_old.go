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

// This file has the steps of Back that act on the old instance.

// startOld starts an old instance that was stopped after the new one took over, and waits until it is healthy.
func (u *undo) startOld(ctx context.Context) error {
	_, err := u.restart(ctx)
	if err != nil && u.leftover && u.rep.Candidate == nil && u.rep.stage == untouched && u.rep.Creates() {
		u.log(ctx, "the old instance is not healthy; the update continues", map[string]any{"instance": u.old.Name, "error": err.Error()})
		return nil
	}
	return err
}

// restart starts the old instance, and returns when it became healthy.
func (u *undo) restart(ctx context.Context) (time.Time, error) {
	now, since, err := u.run.resume(ctx, u.old)
	if err == nil {
		u.old = now
		u.requested.stop = false
		u.resumed = true
	}
	return since, err
}

// announceOld gives dependent Apps the addresses of both instances, because either can be the leader during the switchover.
func (u *undo) announceOld(ctx context.Context) error {
	u.router.Keep(u.new)
	return u.router.Add(ctx, u.old)
}

// restoreData restores the volumes of a suspended instance. If the instance is going to be deleted, a missing snapshot is only a warning.
func (u *undo) restoreData(ctx context.Context) error {
	if err := u.instances.Stop(ctx, u.old.Name, u.old.VM); err != nil {
		return fmt.Errorf("could not stop %s: %w", u.old.Name, err)
	}
	if u.fate >= plan.Removed {
		return u.points().ReturnOld(ctx, u.old, nil)
	}
	return u.points().ReturnOld(ctx, u.old, u.set)
}

// resumeOld gives the old instance its name, addresses and devices back, and starts it. It skips the health gate if the instance was already
// stopped before the update.
func (u *undo) resumeOld(ctx context.Context) error {
	var err error
	u.old, err = u.run.withStableName(ctx, u.rep, u.old)
	if err != nil {
		return err
	}
	if err := u.instances.EndSuspension(ctx, u.old.Name); err != nil {
		return fmt.Errorf("could not restore its devices: %w", err)
	}
	if u.run.want.Ended {
		u.old.State = inventory.Stopped
		u.resumed = true
		return nil
	}
	if u.wasDown {
		if err := u.points().Start(ctx, []*inventory.Instance{u.old}); err != nil {
			u.log(ctx, "could not start "+u.old.Name, map[string]any{"error": err.Error()})
		}
		u.old.State = inventory.Stopped
		u.resumed = true
		return nil
	}
	since, err := u.restart(ctx)
	if err == nil && !u.rep.stopped.IsZero() {
		u.noteDowntime(u.rep.Replica.Key, since.Sub(u.rep.stopped))
	}
	return err
}

// routeToOld switches the endpoint to the restarted old instance, whose address may have changed.
func (u *undo) routeToOld(ctx context.Context) error {
	u.router.Reset(u.old.Name, u.rep.Instance)
	if !u.old.Running() {
		return nil
	}
	return u.router.Point(ctx, u.old)
}

func (u *undo) deleteSnapshots(ctx context.Context) error {
	u.set.DeleteCopies(ctx)
	if old := u.task.Current; u.rep.point.Run == "" && (!old.Suspended || old.SuspendedFor() != "") {
		return nil // no update of this replica alone has taken a snapshot of that name, so it may belong to an earlier restore point
	}
	return u.points().DeleteBefore(ctx, u.old, u.set)
}

var errNoPrevious = errors.New("the previous configuration is unknown")

// reloadPrevious restores the previous files of an instance. It also restores the previous upstream addresses, unless the update changed
// Binding (the settings for rendering the files). In that case, the instance gets the current addresses.
func (u *undo) reloadPrevious(ctx context.Context) error {
	r, rep := u.run, u.rep
	if rep.want.Previous == nil {
		return errNoPrevious
	}
	was, a := rep.want.Previous.Rendered(), r.want.Prior.Config.AppOf(rep.Replica.Key)
	a.Secrets = rep.next.App.Secrets // state has no secrets, but a reload may need a password
	had, err := inventory.UpstreamsOf(rep.Current.Config)
	binding := was.Spec.InPlace.Binding
	if err != nil || binding == "" || binding != rep.want.Spec.InPlace.Binding || binding != rep.Current.Config[app.KeyBinding] {
		return r.reload(ctx, rep, a, was)
	}
	return r.configureUpstreams(ctx, rep, a, was, had)
}

func (u *undo) configurePrevious(ctx context.Context) error {
	if u.rep.want.Previous == nil {
		return errNoPrevious
	}
	return u.run.configure(ctx, u.rep, u.rep.want.Previous.Rendered(), u.task.Current.Tags.Version)
}
