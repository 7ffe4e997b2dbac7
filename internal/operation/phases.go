package operation

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file contains the general phases of an apply, in the order in which they run. applyPhases in apply.go lists all phases, including those about
// moves between nodes (move.go) and the record of which image builds have run on the data (history.go).
//
// An operation applies either an App (o.App) or a stack (o.Stack); the other field is nil. apply.go also says which phases run only for a stack, so
// these use o.Stack without a check.

// sweepTemporaries deletes the temporary objects, such as sandboxes and helper containers, that a killed apply has left behind.
func sweepTemporaries(ctx context.Context, o *operation) error {
	if !o.mayHaveTemporaries() {
		return nil
	}

	var pools []string
	if o.Stack != nil {
		pools = o.Stack.Deployment.Pools
	}

	// A warning is enough: if a later phase needs the name of a leftover object, that phase fails.
	if err := o.engine.Sweeper(pools).Sweep(ctx, o.owner()); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "could not delete what an earlier apply has left: %s. The next apply tries again.", err)
	}
	return nil
}

// provideSharedStorage checks the stack's existing folders in shared storage, and creates the missing ones.
func provideSharedStorage(ctx context.Context, o *operation) error {
	checked, warnings, err := o.Stack.Deployment.ProvideShared(ctx, o.engine)
	o.checkedSharedVolumes = checked
	o.Warnings.Add(warnings...)
	return failureBeforeChange(o.owner(), "use its shared storage", err)
}

// restoreBackup restores the backup that the configuration asks for, if any. It then makes o.App or o.Stack use the image builds that wrote
// the restored data, because a tag may point to a newer build by now.
func restoreBackup(ctx context.Context, o *operation) error {
	warnings, err := o.recoveryJob.RestoreData(ctx)
	o.Warnings.Add(warnings...)
	if err != nil {
		return err
	}

	if o.Stack == nil {
		*o.App = o.recoveryJob.WithRestoredBuild(*o.App)
		return nil
	}

	// If the stack expected a backup, recompute its work even if nothing was restored: volumes that got no backup must still be filled from
	// existing data (see importData).
	if !o.recoveryJob.Restored() && !o.Stack.AwaitsBackup() {
		return nil
	}

	restored, err := o.Stack.OnRestoredData(ctx, o.engine, o.recoveryJob.WithRestoredBuild)
	if err != nil {
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "start on the restored data", Cause: err, Now: []string{"The restored volumes are kept."}}
	}
	o.Stack = restored
	return nil
}

// connectNetwork prepares the stack's network for the current and the new instances, and assigns addresses to the new ones. That includes the links:
// helper containers that connect the stack's nodes and answer its DNS queries.
func connectNetwork(ctx context.Context, o *operation) (err error) {
	strategy := o.Stack.Strategy()
	o.engine.Instances().Log(ctx, fmt.Sprintf("the strategy is %s, because %s", strategy.Kind, strategy.Reason), nil)

	o.links = &deploy.Links{Engine: o.engine, Network: o.Stack.Deployment.Network}
	o.deployment, err = o.Stack.Deployment.Connect(ctx, o.engine, o.links)
	return failureBeforeChange(o.owner(), "prepare its network", err)
}

// connectToUsedStacks makes the stacks whose services an App uses reachable from all nodes.
func connectToUsedStacks(ctx context.Context, o *operation) error {
	hasUpstreams := o.App != nil && len(o.App.App.Named()) > 0
	if !hasUpstreams {
		return nil
	}
	return failureBeforeChange(o.owner(), "connect its node to the stack that it uses", deploy.Reach(ctx, o.engine, *o.App))
}

// importData checks the folders that the stack mounts, and copies existing data into the stack's new volumes.
func importData(ctx context.Context, o *operation) error {
	if err := o.deployment.CheckFolders(ctx, o.engine, o.Stack.Folders); err != nil {
		return failureBeforeChange(o.owner(), "mount a path of the server", err)
	}
	if err := o.deployment.CheckShared(ctx, o.engine, o.Stack.SharedFolders); err != nil {
		return failureBeforeChange(o.owner(), "use its shared storage", err)
	}

	warnings, err := o.deployment.ImportAll(ctx, o.engine)
	if err != nil {
		advice := "Stop all that uses the source, and check that the pool and the volume's size have room for it. The next apply starts again."
		if errors.Is(err, deploy.ErrOwner) || errors.Is(err, inventory.ErrRefused) { // these errors contain their own advice
			advice = "The next apply starts again."
		}
		return &rollout.Failure{Kind: err, App: o.owner(), Doing: "import its data", Cause: err, Now: []string{"Nothing was changed."}, Advice: advice}
	}
	o.Warnings.Add(warnings...)
	return nil
}

// rollOut creates, updates or replaces the instances, and runs the phases that belong inside the rollout.
func rollOut(ctx context.Context, o *operation) (err error) {
	var names traffic.Names
	wants := o.requests()
	if o.Stack != nil {
		names = o.links               // the links answer the DNS queries for the replicas
		wants = o.deployment.Services // unlike o.requests(), these have the addresses that connectNetwork has assigned
	}

	// The hooks run further phases: while the old version still serves, after it has stopped, and after the snapshots for a rollback have been saved.
	o.Results, err = o.engine.Roll(ctx, wants, rollout.Hooks{
		Names: names,
		Prepared: func(ctx context.Context, rehearsal []plan.Request) error {
			o.toRehearse = rehearsal
			return o.runPhases(ctx, whenPrepared)
		},
		Stopped: func(ctx context.Context) error { return o.runPhases(ctx, whenStopped) },
		Saved: func(ctx context.Context, id string) error {
			o.rolloutID = id
			return o.runPhases(ctx, whenSaved)
		},
	})
	o.Committed = err == nil || errors.Is(err, rollout.ErrNotRolledBack)
	o.recoveryJob.ExplainFailure(err)
	o.addRolloutWarnings(o.Results)
	return err
}

// addRolloutWarnings adds the warnings of a rollout to the report.
func (o *operation) addRolloutWarnings(results []rollout.Result) {
	for _, result := range results {
		for _, w := range result.Warnings {
			if o.Stack == nil || !w.IsAboutImage { // a stack inspects its images itself, and reports its own warnings about them
				o.Warnings.Add(w)
			}
		}
	}
}

// rehearse starts the new version in a sandbox, on a copy of the data, if the rollout asks for that. Database upgrades run on the copy first.
func rehearse(ctx context.Context, o *operation) error {
	if o.toRehearse == nil {
		return nil
	}

	s := o.newSandbox(o.engine, o.toRehearse)
	if o.Stack != nil {
		s.Convert = func(ctx context.Context, ownerOfCopies string) error {
			for _, u := range o.Stack.Upgrades() {
				if _, err := u.Run(ctx, o.engine, o.toRehearse, ownerOfCopies); err != nil {
					return fmt.Errorf("could not %s in %s: %w", u, u.App, err)
				}
			}
			return nil
		}
	}

	return s.Rehearse(ctx)
}

// importWhileStopped runs the imports whose source can be copied only while the services are stopped.
func importWhileStopped(ctx context.Context, o *operation) error {
	warnings, err := o.deployment.ImportStopped(ctx, o.engine)
	o.Warnings.Add(warnings...)
	return rollout.FailedTo("import its data", err)
}

// upgradeDatabases converts the data of each database that gets a new major version.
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

// mayCleanUp reports whether the apply has started to change the stack (connectNetwork has run), and still holds the lock.
func (o *operation) mayCleanUp() bool { return o.links != nil && !errors.Is(o.Err, lease.ErrLost) }

// finishStack adjusts the stack's network and volumes to the instances that exist after the rollout.
func finishStack(ctx context.Context, o *operation) error {
	if !o.mayCleanUp() {
		return nil
	}

	if err := o.deployment.Finish(ctx, o.engine, o.Results, o.Err); err != nil {
		o.Warnings.Addf("Cleanup incomplete", "%s. Published ports may be closed to other machines. Apply again.", err)
	}
	return nil
}

// markSharedFolders writes a mark into each folder in shared storage, by which later applies recognize the stack's data. It runs after the rollout,
// because some programs initialize a folder only if it is completely empty.
func markSharedFolders(ctx context.Context, o *operation) (err error) {
	if !o.Committed {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	o.markedSharedFolders, err = o.deployment.MarkShared(ctx, o.engine, o.checkedSharedVolumes)
	if err != nil {
		o.Warnings.Addf("Shared folder has no mark", "%s. Until an apply has marked it, none notices if it has other data.", err)
	}
	return nil
}

// clearHaltedBackup removes the separate backup policy that instances have while they are halted, that is, kept stopped by the argument running = false.
// The rollout has now given them the regular policy.
func clearHaltedBackup(ctx context.Context, o *operation) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	for _, result := range o.Results {
		if err := recovery.ClearHaltedPolicy(ctx, o.engine, result.App); err != nil {
			o.Warnings.Addf("Cleanup incomplete", "%s. Until its next update, it has the backup of running = false.", err)
		}
	}
	return nil
}

// finishRestore marks the restore of a backup as complete, and deletes the downloaded backups.
func finishRestore(ctx context.Context, o *operation) error {
	o.Warnings.Add(o.recoveryJob.Finish(ctx)...)
	return nil
}

// uploadLog keeps the moments before a major upgrade of PostgreSQL restorable.
func uploadLog(ctx context.Context, o *operation) error {
	if o.App != nil {
		o.recoveryJob.UploadLogBeforeUpgrade(ctx)
	}
	return nil
}

// releaseLog makes PostgreSQL stop keeping its write-ahead log for a backup that it no longer uses.
func releaseLog(ctx context.Context, o *operation) error {
	if o.App != nil {
		o.Warnings.Add(o.recoveryJob.ReleaseLog(ctx)...)
	}
	return nil
}

// drill tests the latest backup by restoring it into a sandbox, if such a test is due.
func drill(ctx context.Context, o *operation) error {
	warnings, err := o.recoveryJob.Drill(ctx)
	o.Warnings.Add(warnings...)
	return err
}
