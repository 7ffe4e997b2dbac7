package rollout

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// actions maps each step of Forward and Commit to its function. The functions are idempotent, because a later run repeats the steps of an
// interrupted run.
var actions = map[plan.Step]func(*run, context.Context, *replica) error{
	plan.CheckCluster:   (*run).checkCluster,
	plan.PrepareMove:    (*run).prepareMove,
	plan.PrepareVolumes: (*run).prepareVolumes,
	plan.SnapshotFound:  (*run).snapshotFound,
	plan.CreateInstance: (*run).create,
	plan.StartInstance:  (*run).start,
	plan.JoinCluster:    (*run).join,
	plan.GetHealthy:     (*run).awaitHealthy,
	plan.AnnounceNew:    (*run).announceNew,
	plan.StopNew:        (*run).stopNew,
	plan.RenameNew:      (*run).renameNew,
	plan.Promote:        (*run).promote,
	plan.SwitchTraffic:  (*run).switchTraffic,
	plan.Settle:         (*run).settle,
	plan.AcceptClients:  (*run).acceptClients,

	plan.CopyAhead:        copyAhead,
	plan.RouteAway:        (*run).routeAway,
	plan.WithdrawOld:      withdrawOld,
	plan.DrainOld:         (*run).drainOld,
	plan.StopOld:          (*run).stopOld,
	plan.SnapshotOld:      (*run).snapshotOld,
	plan.CopyOld:          (*run).copyOld,
	plan.SuspendOld:       (*run).suspendOld,
	plan.RemoveOldMember:  (*run).removeOldMember,
	plan.DeleteOld:        (*run).deleteOld,
	plan.DeleteOldVolumes: (*run).deleteOldVolumes,

	plan.ResizeVolumes: (*run).resizeVolumes,
	plan.RestoreName:   (*run).restoreStableName,
	plan.Reload:        (*run).reloadFiles,
	plan.VerifyReload:  (*run).verifyReload,
	plan.Configure:     (*run).configureInPlace,
	plan.StartStopped:  (*run).startInPlace,
}

// takeBefore takes a replica's remaining steps of Forward up to, but not including, end.
func (r *run) takeBefore(ctx context.Context, rep *replica, end plan.Step) error {
	for len(rep.todo) > len(rep.Steps.Commit) && rep.todo[0] != end {
		if err := r.takeNext(ctx, rep); err != nil {
			return err
		}
	}
	return nil
}

// takeForward takes a replica's remaining steps of Forward.
func (r *run) takeForward(ctx context.Context, rep *replica) error {
	return r.takeBefore(ctx, rep, plan.Step{})
}

// takeCommit takes all remaining steps of a replica, even if the apply is cancelled. From now on, the replica is not rolled back.
func (r *run) takeCommit(ctx context.Context, rep *replica) error {
	if len(rep.todo) > 0 || rep.Creates() {
		rep.stage = committed
	}
	if err := r.resumeRestarts(ctx, rep); err != nil {
		return err
	}
	for len(rep.todo) > 0 {
		finishing, stop := retry.Detached(ctx, retry.CleanupTimeout)
		err := r.takeNext(finishing, rep)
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
		if rep.todo[0] != plan.Settle || !cancelled(ctx, err) {
			return err
		}
		r.warn(completedAnywayTitle, "the apply stopped after promoting %s. Replica %q was updated, but not monitored for its full settle_time.",
			rep.next.Name, rep.Replica.Key)
		rep.todo = rep.todo[1:]
	}
	return r.takeCommit(ctx, rep)
}

// takeNext takes one step. If the apply is cancelled, a step before the promotion is skipped with an error, and a later step runs with the
// cancelled context.
func (r *run) takeNext(ctx context.Context, rep *replica) error {
	step := rep.todo[0]
	err := retry.ExplainCancel(context.Cause(ctx))
	if err == nil || rep.stage >= promoted {
		ctx = r.withReplica(ctx, rep)
		r.logStep(ctx, rep, step)
		if own := rep.upgradeSteps[step]; own != nil {
			err = own(ctx)
		} else {
			err = actions[step](r, ctx, rep)
		}
	}
	if err != nil {
		return rep.failed(step, err)
	}
	rep.todo = slices.Delete(rep.todo, 0, 1)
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

// through returns a function that takes a replica's remaining steps up to and including last.
func through(r *run, last plan.Step) func(context.Context, *replica) error {
	return func(ctx context.Context, rep *replica) error {
		for slices.Contains(rep.todo, last) {
			if err := r.takeNext(ctx, rep); err != nil {
				return err
			}
		}
		return nil
	}
}

// uninterrupted calls do with a context that a cancellation of the apply doesn't end.
func uninterrupted(ctx context.Context, do func(context.Context) error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return do(ctx)
}
