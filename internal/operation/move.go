package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the phases that call package move, in their order.

func abandonCopies(ctx context.Context, o *operation) error {
	return unchanged(o.owner(), "leave its offline node", o.Stack.Move.Abandon(ctx, o.engine))
}

func retireCopies(ctx context.Context, o *operation) error {
	warnings, err := o.Stack.Move.Retire(ctx, o.engine)
	o.Warnings.Add(warnings...)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "delete its abandoned instances", Cause: err, Now: []string{"The stack runs as before."}}
	}
	return nil
}

func giveUpMove(ctx context.Context, o *operation) error {
	if !o.Backup.LostData {
		return nil
	}

	warnings, err := o.Stack.Move.GiveUp(ctx, o.engine)
	o.Warnings.Add(warnings...)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "end an earlier move", Cause: err, Now: []string{"Its data was not restored."}}
	}
	return nil
}

// moveReplicas rolls the services that only change their nodes, if the rollout of the others stops any.
func moveReplicas(ctx context.Context, o *operation) error {
	kind := o.Stack.Strategy().Kind
	movers := slices.DeleteFunc(slices.Clone(o.deployment.Services), func(want plan.Request) bool { return !want.StartsFirst() })
	if kind == plan.StackRolling || len(movers) == 0 {
		return nil
	}

	e := *o.engine
	e.Names = o.links
	results, err := e.Roll(ctx, movers, rollout.Hooks{})
	o.warnOf(results)
	if err == nil || !errors.Is(err, rollout.ErrRolledBack) {
		o.deployment = o.deployment.AfterMove(kind)
	}
	return err
}

func endEarlierMove(ctx context.Context, o *operation) error {
	warnings, err := o.Stack.Move.End(ctx, o.engine)
	o.Warnings.Add(warnings...)
	return unchanged(o.owner(), "end an earlier move", err)
}

func beginMove(ctx context.Context, o *operation) (err error) {
	o.copies, err = o.Stack.Move.Begin(ctx, o.engine)
	if err == nil {
		return nil
	}
	return &rollout.Failure{
		Kind: err, App: o.owner(), Doing: "move its data", Cause: retry.ExplainCancel(err), Now: []string{"It was not stopped, and stays on its node."},
		Advice: "Check that the new node is up, and that its pool has room. The next apply starts again.",
	}
}

func completeMove(ctx context.Context, o *operation) error {
	if o.copies == nil {
		return nil
	}

	err := o.copies.Complete(ctx, o.rolloutID)
	o.Warnings.Add(o.copies.Warnings...)
	return rollout.FailedTo("move its data", err)
}

func endMove(ctx context.Context, o *operation) error {
	if !o.mayTidy() {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	warnings, err := o.Stack.Move.End(ctx, o.engine)
	o.Warnings.Add(warnings...)
	if err != nil {
		o.Warnings.Addf("Cleanup incomplete", "two nodes may have its volumes: %s. Apply again.", err)
	}
	return nil
}

func reclaimCopies(ctx context.Context, o *operation) error {
	if !o.needsOldCopies() {
		return nil
	}

	if err := o.Stack.Move.Reclaim(ctx, o.engine); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "its instances on the offline node stay abandoned: %s.", err)
	}
	return nil
}

// needsOldCopies reports whether the stack could not start without what it has abandoned. That may then start again when its node returns.
func (o *operation) needsOldCopies() bool {
	if o.Err == nil || errors.Is(o.Err, lease.ErrLost) {
		return false
	}

	// The instances on the other nodes go on without it.
	if o.Results != nil && !o.Backup.LostData {
		return false
	}

	// New instances may have written to the restored data.
	remains := slices.ContainsFunc(o.Results, func(r rollout.Result) bool { return r.Begun && !r.App.Empty() })
	return !remains || errors.Is(o.Err, rollout.ErrRolledBack)
}
