package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// Once an update with data has let clients in, it is final: a rollback would remove writes that they have seen acknowledged. This file completes such
// an update after a failure, and tells the user how to go back.

// makeFinal rules out a rollback of a joint rollout that is about to let its clients in. A new group has no version to return to.
func makeFinal(r *run, _ context.Context) error {
	for _, rep := range r.replicas {
		rep.isFinal = r.restoresData(rep) && r.want.Rollout.IsFinalOnceOpen() && !r.group.joint.HasNoInstances
	}
	return nil
}

// hasFinalReplica reports whether a replica of the App must be committed despite a failure.
func (r *run) hasFinalReplica() bool {
	return slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.isFinal && rep.reached < committed })
}

// keepFinal drops the remaining checks of the final replicas after cause, an error of the App failed, and returns the Failure to report.
func (g *group) keepFinal(ctx context.Context, failed *run, cause error) *Failure {
	f := failed.explain(ctx, cause)
	f.Now = []string{"The new version stays, because clients were let in, and a rollback would remove what they have written."}
	f.Advice = fixAndApply

	var point restore.Point
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.isFinal && rep.reached < committed {
				rep.todo = rep.todo.Without(plan.SwitchTraffic, plan.Settle)
				point = rep.point
				rep.promotion.startIfExited(ctx)
			}
		}
	}
	if g.isJoint() {
		point = g.joint.Point
	}
	g.pruning = restore.Pruning{} // the user may need any of the restore points
	f.Advice += fmt.Sprintf(" Or undo your change and set restore_point = %q, to return to the previous version and its data. "+
		"What was written since is then kept in another restore point.", point.Name)
	return f
}

// completeFinal ends a rollout whose App failed has a final replica, and returns its error.
func (d *driver) completeFinal(ctx context.Context, failed *run, cause error) error {
	if errors.Is(cause, lease.ErrLost) {
		return d.group.back(ctx, d.procedure.Back, failed, cause) // it only reports the lost lock
	}

	for _, r := range d.group.runs {
		if d.group.isJoint() && r.closed { // a cancellation may have come first
			_ = openPorts(r, ctx) // the next plan shows a port that stays closed
		}
	}

	f := d.group.keepFinal(ctx, failed, cause)
	hasOldReplicas := slices.ContainsFunc(failed.replicas, (*replica).unfinished)
	err := uninterrupted(ctx, func(ctx context.Context) error {
		for _, r := range d.group.runs {
			if err := holderOf(r).releaseAll(ctx); err != nil {
				return err
			}
		}
		if !hasOldReplicas {
			return d.commit(ctx)
		}
		at := slices.IndexFunc(failed.replicas, func(rep *replica) bool { return rep.isFinal && rep.reached < committed })
		return failed.takeCommit(ctx, failed.replicas[at])
	})

	switch {
	case err != nil:
		f.Now = append(f.Now, fmt.Sprintf("The next apply finishes the cleanup, which has failed: %s.", failed.asFailure(err).Cause))
	case hasOldReplicas:
		f.Now = append(f.Now, "The replicas that weren't updated yet run the previous version.")
	default:
		f.Kind = errors.Join(ErrNotRolledBack, f.Kind)
	}
	return f
}

// trySkipSettling reports whether err is a cancellation that arrived after the last promotion. Such a cancellation causes no rollback. Instead,
// trySkipSettling drops the remaining settle steps (the monitoring after a promotion) and adds a warning to failed, the run that returned err.
func (g *group) trySkipSettling(ctx context.Context, failed *run, err error) bool {
	isNotServingYet := func(r *run) bool {
		hasClosedPorts := r.closed
		return hasClosedPorts || slices.ContainsFunc(r.replicas, (*replica).unfinished)
	}
	isOnlyCancelled := cancelled(ctx, err) && !errors.As(err, new(*Failure))
	isMajorUpgrade := g.upgrade != nil
	if !isOnlyCancelled || isMajorUpgrade || slices.ContainsFunc(g.runs, isNotServingYet) {
		return false
	}

	for _, r := range g.runs {
		for _, rep := range r.replicas {
			rep.todo = rep.todo.Without(plan.Settle)
		}
	}
	failed.warn(completedAnywayTitle, "the apply stopped after the last replica was promoted. The rollout is complete, "+
		"but the new instances were not monitored for the full settle_time.")
	return true
}
