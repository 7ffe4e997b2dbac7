package operation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// This file has the phases of an apply, in their order.

func leaveNodes(ctx context.Context, o *operation) error {
	if o.Stack == nil {
		return nil
	}
	s := o.Stack.Deployment
	warnings, err := deploy.Retire(ctx, o.engine, s.Retires, s.Pools)
	o.warn(warnings...)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "delete its abandoned instances", Cause: err, Now: []string{"The stack runs as before."}}
	}
	return unchanged(o.owner(), "leave its offline node", s.Abandon(ctx, o.engine))
}

func sweep(ctx context.Context, o *operation) error {
	if !o.hasTemporaries() {
		return nil
	}
	var pools []string
	if o.Stack != nil {
		pools = o.Stack.Deployment.Pools
	}
	if err := o.engine.Sweeper(pools).Sweep(ctx, o.owner()); err != nil { // a phase that needs one of the names fails by itself
		o.warn(plan.Warning{
			Title: "Cleanup incomplete", Text: fmt.Sprintf("could not delete what an earlier apply has left: %s. The next apply tries again.", err),
		})
	}
	return nil
}

func giveUpMove(ctx context.Context, o *operation) error {
	if !o.Backup.LostData {
		return nil
	}
	warnings, err := o.Stack.Deployment.GiveUpMove(ctx, o.engine)
	o.warn(warnings...)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "end an earlier move", Cause: err, Now: []string{"Its data was not restored."}}
	}
	return nil
}

func restoreBackup(ctx context.Context, o *operation) error {
	warnings, err := o.backup.RestoreData(ctx)
	o.warn(warnings...)
	if err != nil || !o.backup.Restored() {
		return err
	}
	if o.Stack == nil {
		o.backup.Pin(o.App)
		return nil
	}
	if err := o.Stack.UseRestored(ctx, o.backup.Pin); err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "start on the restored data", Cause: err, Now: []string{"The restored volumes are kept."}}
	}
	return nil
}

func connectNetwork(ctx context.Context, o *operation) error {
	if o.Stack == nil {
		return nil
	}
	o.connected = true
	o.links = &deploy.Links{Engine: o.engine, Network: o.Stack.Network}
	return unchanged(o.owner(), "prepare its network", o.Stack.Deployment.Connect(ctx, o.engine, o.links))
}

func importData(ctx context.Context, o *operation) error {
	if o.Stack == nil {
		return nil
	}
	if err := o.Stack.Deployment.CheckFolders(ctx, o.engine); err != nil {
		return unchanged(o.owner(), "mount a path of the server", err)
	}
	warnings, err := o.Stack.Deployment.ImportAll(ctx, o.engine)
	if err != nil {
		advice := "Stop all that uses the source, and check that the pool and the volume's size have room for it. The next apply starts again."
		if errors.Is(err, deploy.ErrOwner) { // it says what to do
			advice = "The next apply starts again."
		}
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "import its data", Cause: err, Now: []string{"Nothing was changed."}, Advice: advice}
	}
	o.warn(warnings...)
	return nil
}

func prepareRollout(ctx context.Context, o *operation) error {
	e := *o.engine
	if o.links != nil {
		e.Names = o.links
	}
	o.rollout = e.NewRollout(o.apps())
	return o.rollout.Prepare(ctx)
}

func settleVolumes(ctx context.Context, o *operation) error {
	if o.Stack == nil {
		return nil
	}
	warnings, err := o.Stack.Deployment.Settle(ctx, o.engine)
	o.warn(warnings...)
	return unchanged(o.owner(), "end an earlier move", err)
}

func rehearse(ctx context.Context, o *operation) error {
	wants := o.rollout.Rehearsal()
	if wants == nil {
		return nil
	}
	return o.rollout.BeforeExpiry(ctx, func(ctx context.Context) error {
		warnings, err := o.sandbox(o.engine, wants).Rehearse(ctx)
		o.warn(warnings...)
		return err
	})
}

func beginMove(ctx context.Context, o *operation) error {
	if o.Stack == nil {
		return nil
	}
	return o.rollout.BeforeExpiry(ctx, func(ctx context.Context) (err error) {
		o.move, err = o.Stack.Deployment.BeginMove(ctx, o.engine)
		if err == nil {
			return nil
		}
		return &rollout.Failure{
			Kind: err, App: o.owner(), Doing: "move its data", Cause: retry.ExplainCancel(err), Now: []string{"It was not stopped, and stays on its node."},
			Advice: "Check that the new node is up, and that its pool has room. The next apply starts again.",
		}
	})
}

func stopInstances(ctx context.Context, o *operation) error { return o.rollout.Stop(ctx) }

func importWhileStopped(ctx context.Context, o *operation) error {
	if o.Stack == nil {
		return nil
	}
	return o.rollout.BeforeExpiry(ctx, func(ctx context.Context) error {
		warnings, err := o.Stack.Deployment.ImportStopped(ctx, o.engine)
		o.warn(warnings...)
		if err != nil {
			return o.rollout.Abort(ctx, "import its data", err)
		}
		return nil
	})
}

func takeRestorePoint(ctx context.Context, o *operation) error { return o.rollout.Save(ctx) }

func completeMove(ctx context.Context, o *operation) error {
	if o.move == nil {
		return nil
	}
	return o.rollout.BeforeExpiry(ctx, func(ctx context.Context) error {
		err := o.move.Complete(ctx, o.rollout.ID())
		o.warn(o.move.Warnings...)
		if err != nil {
			return o.rollout.Abort(ctx, "move its data", err)
		}
		return nil
	})
}

func startInstances(ctx context.Context, o *operation) error { return o.rollout.Start(ctx) }

func endRollout(ctx context.Context, o *operation) (err error) {
	if o.rollout == nil {
		return nil
	}
	o.Results, err = o.rollout.End(ctx, o.Err)
	o.Committed = err == nil
	for _, result := range o.Results {
		for _, w := range result.Warnings {
			if o.Stack == nil || !w.OfImage { // a stack reads its images itself
				o.warn(w)
			}
		}
	}
	return err
}

func tidyStack(ctx context.Context, o *operation) error {
	if !o.connected || errors.Is(o.Err, lease.ErrLost) {
		return nil
	}
	settling, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	warnings, err := o.Stack.Deployment.Settle(settling, o.engine)
	o.warn(warnings...)
	if err != nil {
		o.warn(plan.Warning{Title: "Cleanup incomplete", Text: fmt.Sprintf("two nodes may have its volumes: %s. Apply again.", err)})
	}
	if err := o.Stack.Deployment.Finish(ctx, o.engine, o.Results, o.Err); err != nil {
		o.warn(plan.Warning{Title: "Cleanup incomplete", Text: fmt.Sprintf("%s. Published ports may be closed to other machines. Apply again.", err)})
	}
	return nil
}

// reclaimNodes lets the old copy start again when its node returns, if the stack could not start without it.
func reclaimNodes(ctx context.Context, o *operation) error {
	if o.Err == nil || o.Stack == nil || errors.Is(o.Err, lease.ErrLost) {
		return nil
	}
	if o.rollout != nil && !o.Backup.LostData { // the instances on other nodes go on without it
		return nil
	}
	remains := slices.ContainsFunc(o.Results, func(r rollout.Result) bool { return r.Begun && !r.App.Empty() })
	if remains && !errors.Is(o.Err, rollout.ErrRolledBack) {
		return nil
	}
	if err := o.Stack.Deployment.Reclaim(ctx, o.engine); err != nil {
		o.warn(plan.Warning{Title: "Cleanup incomplete", Text: fmt.Sprintf("its instances on the offline node stay abandoned: %s.", err)})
	}
	return nil
}

func endHaltedBackup(ctx context.Context, o *operation) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for _, result := range o.Results {
		if err := recovery.EndHalted(ctx, o.engine, result.App); err != nil {
			o.warn(plan.Warning{Title: "Cleanup incomplete", Text: fmt.Sprintf("%s. Until its next update, it has the backup of running = false.", err)})
		}
	}
	return nil
}

func finishRestore(ctx context.Context, o *operation) error {
	o.warn(o.backup.Finish(ctx)...)
	return nil
}

func drill(ctx context.Context, o *operation) error {
	warnings, err := o.backup.Drill(ctx)
	o.warn(warnings...)
	return err
}
