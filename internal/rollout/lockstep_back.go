package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// back undoes a lockstep rollout. The restore point comes between the two passes of the Apps' own steps of Back.
func (l *lockstep) back(ctx context.Context, failed *run, failure *Failure, all []*rollback) error {
	for _, b := range all {
		if l.committed { // the ports of instances that stay are open too; rollback.end opens them again
			_ = b.router.ClosePorts(b.prefix(ctx)) // their instances stop anyway
		}
	}
	for _, b := range slices.Backward(all) {
		b.retry(b.prefix(ctx), (*undo).takeUpToRestart)
	}
	var restored []string
	err := retry.WhileTemporary(ctx, failed.Clock, func() error {
		done, err := l.points.Resolve(ctx, failed.name, false)
		if done.Restored != nil { // a retry may find the journal closed
			restored = done.Restored
		}
		return err
	})
	if errors.Is(err, lease.ErrLost) {
		return failed.lost(failure, err)
	}
	if err != nil {
		failure.Kind, failure.Advice = ErrRollbackFailed, adviceOnRestore(err)
		failure.Now = append(failure.Now, fmt.Sprintf("The data could not be returned to restore point %s: %s.", l.Point.Name, err),
			"The old version was not started on this data. The restore point is kept, and the next apply continues the rollback.")
		return failure
	}
	if len(restored) > 0 {
		failure.Now = append(failure.Now, l.dataTexts(restored)...)
	}
	if err := l.group.startUpstreams(ctx, l.Upstreams); err != nil {
		all[0].left = append(all[0].left, fmt.Sprintf("Could not %s.", err))
	}
	for _, b := range all {
		l.startKept(b.prefix(ctx), b)
		b.retry(b.prefix(ctx), (*undo).takeRest)
	}
	if err := l.points.Delete(ctx, l.Point); err != nil {
		failed.log(ctx, "could not delete restore point "+l.Point.Name+"; the next apply does", map[string]any{"error": err.Error()})
	}
	return nil
}

// dataTexts says what a rollback has done with the data of Apps.
func (l *lockstep) dataTexts(restored []string) (all []string) {
	outside := slices.Clone(l.Outside)
	for _, r := range l.group {
		for name, device := range r.want.App.Devices {
			if app.HasDataDisk(map[string]map[string]string{name: device}) {
				outside = append(outside, device["source"])
			}
		}
	}
	switch outside = slices.Compact(slices.Sorted(slices.Values(outside))); {
	case len(outside) > 0:
		all = append(all, fmt.Sprintf("The rollback has not restored %s, which the new version may have changed. "+
			"The other data of %s is as it was before this apply.", inventory.Joined(outside), inventory.Joined(restored)))
	default:
		all = append(all, fmt.Sprintf("The data of %s is as it was before this apply.", inventory.Joined(restored)))
	}
	if l.kept != "" {
		all = append(all, restore.KeptText(l.kept))
	}
	return all
}

// beginBack records that the rollback must keep the present data if clients could write, and revokes the commit.
func (l *lockstep) beginBack(ctx context.Context) error {
	if l == nil {
		return nil
	}
	var failing []restore.Failing
	served := l.opened
	runs, replicas := l.group.newcomers()
	for n, rep := range replicas {
		if served = served || runs[n].mayHaveClients(rep); rep.next.Seen != nil {
			failing = append(failing, restore.Failing{Change: restoreChange(runs[n]), Instance: rep.next.Seen, Volumes: rep.volumes})
		}
	}
	if p := l.points.AfterFailure(l.Point, failing...); served && len(l.Point.Apps) > 0 && len(p.Volumes) > 0 {
		if err := retry.WhileTemporary(ctx, runs[0].Clock, func() error { return l.points.NoteServed(ctx, runs[0].name, p) }); err != nil {
			return err
		}
		l.kept = p.Name
	}
	return l.revoke(ctx)
}

func adviceOnRestore(err error) string {
	if errors.Is(err, restore.ErrMissing) {
		return "Restore each such volume from a backup, or decide to keep its data. Then give it a snapshot with the name of the restore point " +
			"(`incus storage volume snapshot create`), and apply again."
	}
	return fixAndApply
}

// revoke undoes the commit, so that the apply after an interrupted rollback continues to roll back.
func (l *lockstep) revoke(ctx context.Context) error {
	if !l.committed {
		return nil
	}
	runs, replicas := l.group.newcomers()
	r, first := runs[0], replicas[0]
	err := retry.WhileTemporary(ctx, r.Clock, func() error {
		return r.instances.Tag(ctx, first.next.Name, first.want.Spec.InPlace.Description, map[string]string{app.KeyPending: r.pending, app.KeyCommitted: ""})
	})
	if errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	return err
}

// startKept starts the instances of an App that the rollout has stopped without replacing them.
func (l *lockstep) startKept(ctx context.Context, b *rollback) {
	for _, rep := range b.replicas {
		if !rep.paused || b.want.Ended { // the restored data has what a service that had ended has done
			continue
		}
		if (rep.Action == plan.Start || rep.Action == plan.Remove) && !rep.planned.Current.Running && rep.next.Seen == nil {
			continue // it was down before
		}
		now, _, err := b.restart(ctx, b.want.OldApp(rep.Replica.Key), rep.Current, 0, b.want.Rollout.RollbackLimit())
		if err != nil {
			b.left = append(b.left, fmt.Sprintf("Replica %q was restored, but its rollback is incomplete: %s.", rep.Replica.Key, err))
			continue
		}
		rep.Current = now
	}
}

// covers reports whether the restore point has the data of an App.
func (l *lockstep) covers(name string) bool {
	if l == nil {
		return false
	}
	_, there := l.Point.App(name)
	return there
}
