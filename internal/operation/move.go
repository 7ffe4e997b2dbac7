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

// This file contains the phases that move a stack between the nodes of an Incus cluster, in the order in which they run. Package move does the work. A
// normal move copies the volumes to the new node. If the old node is offline, the stack instead abandons its instances there: they are fenced off, so
// that they don't serve again when the node returns.

// abandonInstances fences off the stack's instances on offline and evacuated nodes.
func abandonInstances(ctx context.Context, o *operation) error {
	return failureBeforeChange(o.owner(), "leave its offline node", o.Stack.Move.Abandon(ctx, o.engine))
}

// retireAbandoned deletes the abandoned instances whose node has returned or has left the cluster. Their volumes are kept under other names.
func retireAbandoned(ctx context.Context, o *operation) error {
	warnings, err := o.Stack.Move.Retire(ctx, o.engine)
	o.Warnings.Add(warnings...)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "delete its abandoned instances", Cause: err, Now: []string{"The stack runs as before."}}
	}
	return nil
}

// giveUpMove ends an interrupted move whose old node is lost, so that a restore from a backup can reuse the names of the volumes.
func giveUpMove(ctx context.Context, o *operation) error {
	if !o.Backup.HasLostDataNode {
		return nil
	}

	warnings, err := o.Stack.Move.GiveUp(ctx, o.engine)
	o.Warnings.Add(warnings...)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "end an earlier move", Cause: err, Now: []string{"Its data was not restored."}}
	}
	return nil
}

// moveReplicas does a separate rolling update of the services that only change nodes. That spares them the downtime of the main rollout. It does nothing
// if the main rollout is itself a rolling update.
func moveReplicas(ctx context.Context, o *operation) error {
	kind := o.Stack.Strategy().Kind
	// StartsFirst marks a service whose new instance starts before the old one stops. Unless the whole stack is updated that way (StackRolling), only
	// the services that merely change nodes have this mark.
	movers := slices.DeleteFunc(slices.Clone(o.deployment.Services), func(want plan.Request) bool { return !want.StartsFirst() })
	if kind == plan.StackRolling || len(movers) == 0 {
		return nil
	}

	results, err := o.engine.Roll(ctx, movers, rollout.Hooks{Names: o.links}) // the links answer the DNS queries for the replicas
	o.addRolloutWarnings(results)
	// Unless the move was rolled back, the main rollout starts from the new nodes of these services.
	if err == nil || !errors.Is(err, rollout.ErrRolledBack) {
		o.deployment = o.deployment.AfterMove(kind)
	}
	return err
}

// endEarlierMove cleans up the volumes that an earlier move has left on the node that the stack doesn't use.
func endEarlierMove(ctx context.Context, o *operation) error {
	warnings, err := o.Stack.Move.End(ctx, o.engine)
	o.Warnings.Add(warnings...)
	return failureBeforeChange(o.owner(), "end an earlier move", err)
}

// beginMove makes the first copy of the volumes on the new node, while the stack still runs.
func beginMove(ctx context.Context, o *operation) (err error) {
	o.volumeCopies, err = o.Stack.Move.Begin(ctx, o.engine)
	if err == nil {
		return nil
	}
	return &rollout.Failure{
		Kind: err, App: o.owner(), Doing: "move its data", Cause: retry.ExplainCancel(err), Now: []string{"It was not stopped, and stays on its node."},
		Advice: "Check that the new node is up, and that its pool has room. The next apply starts again.",
	}
}

// completeMove brings the copies on the new node up to date after the stack has stopped.
func completeMove(ctx context.Context, o *operation) error {
	if o.volumeCopies == nil {
		return nil
	}

	err := o.volumeCopies.Complete(ctx, o.rolloutID)
	o.Warnings.Add(o.volumeCopies.Warnings...)
	return rollout.FailedTo("move its data", err)
}

// endMove cleans up the volumes on the node that the stack doesn't use after the rollout, whether the rollout succeeded or not.
func endMove(ctx context.Context, o *operation) error {
	if !o.mayCleanUp() {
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

// reclaimAbandoned undoes abandonInstances if the apply has failed to replace the abandoned instances.
func reclaimAbandoned(ctx context.Context, o *operation) error {
	if !o.needsAbandonedInstances() {
		return nil
	}

	if err := o.Stack.Move.Reclaim(ctx, o.engine); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "its instances on the offline node stay abandoned: %s.", err)
	}
	return nil
}

// needsAbandonedInstances reports whether the apply has failed in a way that leaves the stack dependent on its abandoned instances. If so, they must be
// allowed to start again when their node returns.
func (o *operation) needsAbandonedInstances() bool {
	if o.Err == nil || errors.Is(o.Err, lease.ErrLost) {
		return false
	}

	// If the rollout has started (it has Results) and the data is not on the lost node, the instances on the other nodes carry on without that node.
	if o.Results != nil && !o.Backup.HasLostDataNode {
		return false
	}

	// Either no rollout has started, or the data was on the lost node, and the rollout ran on data from a backup. If new instances remain and were not
	// rolled back, they may have written to that data, so the abandoned instances must stay fenced off.
	remains := slices.ContainsFunc(o.Results, func(r rollout.Result) bool { return r.Begun && !r.App.Empty() })
	return !remains || errors.Is(o.Err, rollout.ErrRolledBack)
}
