package operation

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file has the phases of an apply, in their order. See also move.go and history.go.

func sweep(ctx context.Context, o *operation) error {
	if !o.hasTemporaries() {
		return nil
	}
	var pools []string
	if o.Stack != nil {
		pools = o.Stack.Deployment.Pools
	}
	if err := o.engine.Sweeper(pools).Sweep(ctx, o.owner()); err != nil { // a phase that needs one of the names fails by itself
		o.Warnings.Addf("Cleanup incomplete", "could not delete what an earlier apply has left: %s. The next apply tries again.", err)
	}
	return nil
}

func provideShared(ctx context.Context, o *operation) error {
	checked, warnings, err := o.Stack.Deployment.ProvideShared(ctx, o.engine)
	o.shared = checked
	o.Warnings.Add(warnings...)
	return unchanged(o.owner(), "use its shared storage", err)
}

func restoreBackup(ctx context.Context, o *operation) error {
	warnings, err := o.backup.RestoreData(ctx)
	o.Warnings.Add(warnings...)
	if err != nil {
		return err
	}

	if o.Stack == nil {
		*o.App = o.backup.WithBuild(*o.App)
		return nil
	}
	if !o.backup.Restored() && !o.Stack.AwaitsBackup() { // the volumes that no backup has given still need their imports
		return nil
	}

	restored, err := o.Stack.OnRestoredData(ctx, o.engine, o.backup.WithBuild)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "start on the restored data", Cause: err, Now: []string{"The restored volumes are kept."}}
	}
	o.Stack = restored
	return nil
}

func connectNetwork(ctx context.Context, o *operation) (err error) {
	strategy := o.Stack.Strategy()
	o.engine.Instances().Log(ctx, fmt.Sprintf("the strategy is %s, because %s", strategy.Kind, strategy.Reason), nil)

	o.links = &deploy.Links{Engine: o.engine, Network: o.Stack.Deployment.Network}
	o.deployment, err = o.Stack.Deployment.Connect(ctx, o.engine, o.links)
	return unchanged(o.owner(), "prepare its network", err)
}

func reachStacks(ctx context.Context, o *operation) error {
	if o.App == nil || len(o.App.App.Named()) == 0 {
		return nil
	}
	return unchanged(o.owner(), "connect its node to the stack that it uses", deploy.Reach(ctx, o.engine, *o.App))
}

func importData(ctx context.Context, o *operation) error {
	if err := o.deployment.CheckFolders(ctx, o.engine, o.Stack.Folders); err != nil {
		return unchanged(o.owner(), "mount a path of the server", err)
	}
	if err := o.deployment.CheckShared(ctx, o.engine, o.Stack.SharedFolders); err != nil {
		return unchanged(o.owner(), "use its shared storage", err)
	}

	warnings, err := o.deployment.ImportAll(ctx, o.engine)
	if err != nil {
		advice := "Stop all that uses the source, and check that the pool and the volume's size have room for it. The next apply starts again."
		if errors.Is(err, deploy.ErrOwner) || errors.Is(err, inventory.ErrRefused) { // it says what to do
			advice = "The next apply starts again."
		}
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "import its data", Cause: err, Now: []string{"Nothing was changed."}, Advice: advice}
	}
	o.Warnings.Add(warnings...)
	return nil
}

func rollOut(ctx context.Context, o *operation) (err error) {
	e := *o.engine
	wants := o.apps()
	if o.Stack != nil {
		e.Names = o.links
		wants = o.deployment.Services
	}

	o.Results, err = e.Roll(ctx, wants, rollout.Hooks{
		Prepared: func(ctx context.Context, rehearsal []plan.Request) error {
			o.rehearsal = rehearsal
			return o.take(ctx, whenPrepared)
		},
		Stopped: func(ctx context.Context) error { return o.take(ctx, whenStopped) },
		Saved: func(ctx context.Context, id string) error {
			o.rolloutID = id
			return o.take(ctx, whenSaved)
		},
	})
	o.Committed = err == nil
	o.warnOf(o.Results)
	return err
}

func (o *operation) warnOf(results []rollout.Result) {
	for _, result := range results {
		for _, w := range result.Warnings {
			if o.Stack == nil || !w.OfImage { // a stack reads its images itself
				o.Warnings.Add(w)
			}
		}
	}
}

func rehearse(ctx context.Context, o *operation) error {
	if o.rehearsal == nil {
		return nil
	}

	s := o.sandbox(o.engine, o.rehearsal)
	if o.Stack != nil {
		s.Convert = func(ctx context.Context, holder string) error {
			for _, u := range o.Stack.Upgrades() {
				if _, err := u.Run(ctx, o.engine, o.rehearsal, holder); err != nil {
					return fmt.Errorf("could not %s in %s: %w", u, u.App, err)
				}
			}
			return nil
		}
	}
	warnings, err := s.Rehearse(ctx)
	o.Warnings.Add(warnings...)
	return err
}

func importWhileStopped(ctx context.Context, o *operation) error {
	warnings, err := o.deployment.ImportStopped(ctx, o.engine)
	o.Warnings.Add(warnings...)
	return rollout.FailedTo("import its data", err)
}

func upgradeDatabases(ctx context.Context, o *operation) error {
	for _, u := range o.Stack.Upgrades() {
		warnings, err := u.Run(ctx, o.engine, o.deployment.Services, o.owner())
		o.Warnings.Add(warnings...)
		if err != nil {
			return rollout.AppFailedTo(u.App, u.String(), err)
		}
	}
	return nil
}

// mayTidy reports whether the apply has begun to change its stack, and still has the lock.
func (o *operation) mayTidy() bool { return o.links != nil && !errors.Is(o.Err, lease.ErrLost) }

func finishStack(ctx context.Context, o *operation) error {
	if !o.mayTidy() {
		return nil
	}

	if err := o.deployment.Finish(ctx, o.engine, o.Results, o.Err); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "%s. Published ports may be closed to other machines. Apply again.", err)
	}
	return nil
}

func markShared(ctx context.Context, o *operation) (err error) {
	if !o.Committed {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	o.marked, err = o.deployment.MarkShared(ctx, o.engine, o.shared)
	if err != nil {
		o.Warnings.Addf("Shared folder has no mark", "%s. Until an apply has marked it, none notices if it has other data.", err)
	}
	return nil
}

func endHaltedBackup(ctx context.Context, o *operation) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	for _, result := range o.Results {
		if err := recovery.EndHalted(ctx, o.engine, result.App); err != nil {
			o.Warnings.Addf("Cleanup incomplete", "%s. Until its next update, it has the backup of running = false.", err)
		}
	}
	return nil
}

func finishRestore(ctx context.Context, o *operation) error {
	o.Warnings.Add(o.backup.Finish(ctx)...)
	return nil
}

func drill(ctx context.Context, o *operation) error {
	warnings, err := o.backup.Drill(ctx)
	o.Warnings.Add(warnings...)
	return err
}
