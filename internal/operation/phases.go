package operation

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// This file has the phases of an apply, in their order.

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
	return unchanged(o.owner(), "prepare its network", o.Stack.Deployment.Connect(ctx, o.engine))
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
		return &rollout.Failure{
			Kind: err, App: o.owner(), Doing: "import its data", Cause: err, Now: []string{"Nothing was changed."},
			Advice: "Stop all that uses the source, and check that the pool and the volume's size have room for it. The next apply starts again.",
		}
	}
	o.warn(warnings...)
	return nil
}

func prepareRollout(ctx context.Context, o *operation) error {
	o.rollout = o.engine.NewRollout(o.apps())
	return o.rollout.Prepare(ctx)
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
	if err := o.Stack.Deployment.Finish(ctx, o.engine, o.Results, o.Err); err != nil {
		o.warn(plan.Warning{Title: "Cleanup incomplete", Text: fmt.Sprintf("%s. Published ports may be closed to other machines. Apply again.", err)})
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
