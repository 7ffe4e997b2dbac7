package rollout

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// bindSteps gives a replica the function for each step that can be rolled back or commits. The functions are idempotent, because a later run repeats
// the steps of an interrupted run.
func (rep *replica) bindSteps(r *run) {
	rep.creation = &creation{run: r, rep: rep}
	rep.gating = &gating{run: r, rep: rep}
	rep.indexes = &indexCheck{run: r, rep: rep}
	rep.promotion = &promotion{run: r, rep: rep}
	rep.old = &predecessor{run: r, rep: rep}
	rep.member = &membership{run: r, rep: rep}
	rep.inPlace = &inPlaceUpdate{run: r, rep: rep}

	rep.actions = map[plan.Step]func(context.Context) error{
		plan.PrepareMove:    rep.creation.prepareMove,
		plan.PrepareVolumes: rep.creation.prepareVolumes,
		plan.SnapshotFound:  rep.creation.snapshotFound,
		plan.CreateInstance: rep.creation.create,
		plan.StopNew:        rep.creation.stopNew,
		plan.RenameNew:      rep.creation.renameNew,
		plan.StartInstance:  rep.creation.start,
		plan.GetHealthy:     rep.gating.awaitHealthy,
		plan.Promote:        rep.promotion.promote,
		plan.SwitchTraffic:  rep.promotion.switchTraffic,
		plan.Settle:         rep.promotion.settle,

		plan.CopyAhead:   rep.old.copyAhead,
		plan.RouteAway:   rep.old.routeAway,
		plan.WithdrawOld: rep.old.withdraw,
		plan.DrainOld:    rep.old.drainOld,
		plan.StopOld:     rep.old.stopOld,
		plan.SnapshotOld: rep.old.snapshotOld,
		plan.CopyOld:     rep.old.copyOld,
		plan.SuspendOld:  rep.old.suspendOld,
		plan.DeleteOld:   rep.old.deleteOld,

		plan.CheckCluster:     rep.member.checkCluster,
		plan.JoinCluster:      rep.member.join,
		plan.AnnounceNew:      rep.member.announceNew,
		plan.RemoveOldMember:  rep.member.removeOldMember,
		plan.DeleteOldVolumes: rep.member.deleteOldVolumes,

		plan.ResizeVolumes: rep.inPlace.resizeVolumes,
		plan.RestoreName:   rep.inPlace.restoreStableName,
		plan.Reload:        rep.inPlace.reloadFiles,
		plan.VerifyReload:  rep.inPlace.verifyReload,
		plan.Configure:     rep.inPlace.configureInPlace,
		plan.StartStopped:  rep.inPlace.startInPlace,
		plan.AcceptClients: rep.inPlace.acceptClients,
	}
}

// takeThrough takes a replica's remaining steps up to the end of a part.
func (r *run) takeThrough(ctx context.Context, rep *replica, last plan.Part) error {
	for _, step := range rep.todo.Through(last) {
		if err := r.take(ctx, rep, step); err != nil {
			return err
		}
	}
	return nil
}

// takeForward takes a replica's remaining steps that a rollback can undo.
func (r *run) takeForward(ctx context.Context, rep *replica) error {
	return r.takeThrough(ctx, rep, plan.Settling)
}

// takeCommit takes all remaining steps of a replica, even if the apply is cancelled. From now on, the replica is not rolled back.
func (r *run) takeCommit(ctx context.Context, rep *replica) error {
	if len(rep.todo.All()) > 0 || rep.Creates() {
		rep.reached = committed
	}
	if err := rep.promotion.resumeRestarts(ctx); err != nil {
		return err
	}
	for _, step := range rep.todo.All() {
		finishing, stop := retry.Detached(ctx, retry.CleanupTimeout)
		err := r.take(finishing, rep, step)
		stop()
		if err != nil {
			return err
		}
	}
	return nil
}

// takeAll takes the steps of a replica that commits on its own. A cancellation during the settle time only ends the monitoring early.
func (r *run) takeAll(ctx context.Context, rep *replica) error {
	if err := r.takeForward(ctx, rep); err != nil {
		if rep.todo.All()[0] != plan.Settle || !cancelled(ctx, err) {
			return err
		}
		r.warn(completedAnywayTitle, "the apply stopped after promoting %s. Replica %q was updated, but not monitored for its full settle_time.",
			rep.next.Name, rep.Replica.Key)
		rep.todo = rep.todo.Rest()
	}
	return r.takeCommit(ctx, rep)
}

// take takes the next step. If the apply is cancelled, a step before the promotion is skipped with an error, and a later step runs with the
// cancelled context.
func (r *run) take(ctx context.Context, rep *replica, step plan.Step) error {
	err := retry.ExplainCancel(context.Cause(ctx))
	if err == nil || rep.reached >= promoted {
		ctx = r.withReplica(ctx, rep)
		r.logStep(ctx, rep, step)
		err = rep.actions[step](ctx)
	}
	if err != nil {
		return rep.failed(step, err)
	}
	rep.todo = rep.todo.Rest()
	return nil
}

// failed wraps err in a stepError and classifies it by its cause.
func (rep *replica) failed(step plan.Step, err error) error {
	failed := &stepError{instance: rep.next.Name, doing: step.Failure(rep.planned), err: err, inPlace: rep.staysInPlace()}
	if step.IsOld() && rep.Current != nil {
		failed.instance = rep.Current.Name
	}
	switch {
	case failed.inPlace:
		failed.unhealthyReload = step == plan.VerifyReload
	case errors.Is(err, health.ErrTaken):
		failed.kind = lease.ErrHeld
	case errors.As(err, new(settleError)):
		failed.kind = ErrSettle
	case errors.As(err, new(health.GateError)):
		failed.kind = ErrGate
	case errors.As(err, new(refusedError)):
		failed.kind = inventory.ErrRefused
	}
	return failed
}

// These error types tell why a step failed.
type (
	settleError  struct{ error } // the new instance didn't stay healthy after its promotion
	refusedError struct{ error } // a rule forbids the change
)

func (e settleError) Unwrap() error  { return e.error }
func (e refusedError) Unwrap() error { return e.error }

// through returns takeThrough as a function for forEachReplica.
func through(r *run, last plan.Part) func(context.Context, *replica) error {
	return func(ctx context.Context, rep *replica) error { return r.takeThrough(ctx, rep, last) }
}

// uninterrupted calls do with a context that a cancellation of the apply doesn't end.
func uninterrupted(ctx context.Context, do func(context.Context) error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return do(ctx)
}
