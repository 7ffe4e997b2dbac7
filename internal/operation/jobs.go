package operation

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file keeps jobs and one-off commands out of an apply, which would cut them off or roll back what they have written. The new instance of a job
// is paused from its creation, so it never runs in a sandbox or before the commit.

// pauseJobs waits for the runs in progress. If one doesn't end in time, the apply fails, because only the user knows whether it may be cut off.
func pauseJobs(ctx context.Context, o *operation) error {
	project, err := readProject(ctx, o.engine)
	if err != nil {
		return failureBeforeChange(o.owner(), "look for running jobs", err)
	}
	group := jobs.OfStack(o.engine.Instances(), project, o.owner())
	if o.App != nil {
		group = jobs.OfApps(o.engine.Instances(), project, append(o.App.App.Owned(), o.owner())...)
	}
	o.mayHavePausedJobs = len(group.Jobs) > 0
	return failureBeforeChange(o.owner(), "begin", group.PauseForUpdate(ctx))
}

// resumeJobs lets the jobs run again, unless the next apply may still roll the data back.
func resumeJobs(ctx context.Context, o *operation) error {
	isJob := func(want plan.Request) bool { return want.App.Container.Options.Job != nil }
	if hasJobs := o.mayHavePausedJobs || slices.ContainsFunc(o.requests(), isJob); !hasJobs || errors.Is(o.Err, lease.ErrLost) {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	project, err := readProject(ctx, o.engine)
	switch {
	case err != nil:
	case !o.Committed && (restore.Live{Instances: project.OfOwner(o.owner())}).MayBeMidUpdate():
		o.Warnings.Addf("Jobs are paused", "its jobs don't run until an apply has finished or rolled back this change.")
	default:
		err = jobs.OfStack(o.engine.Instances(), project, o.owner()).Resume(ctx)
	}
	if err != nil {
		o.Warnings.Addf("Jobs are paused", "could not let its jobs run again: %s. Apply again.", err)
	}
	return nil
}

// awaitRuns gives the runs in progress time to end before a workload is stopped or destroyed. The caller must call resume afterwards.
func (removal Removal) awaitRuns(ctx context.Context, e *rollout.Engine) (group jobs.Group, resume func(), err error) {
	project, err := readProject(ctx, e)
	if err != nil {
		return group, nil, failureBeforeChange(removal.Owner, "look for running jobs", err)
	}
	group = jobs.OfApps(e.Instances(), project, removal.Owner)
	if removal.isStack() {
		group = jobs.OfStack(e.Instances(), project, removal.Owner)
	}

	resume = func() { _ = group.WithoutInterrupted().Resume(ctx) } // the pause also ends by itself
	if err := group.PauseFor(ctx, time.Minute); err != nil {
		resume()
		return group, nil, failureBeforeChange(removal.Owner, "wait for its jobs", err)
	}
	return group, resume, nil
}

func readProject(ctx context.Context, e *rollout.Engine) (project inventory.Project, err error) {
	err = retry.WhileTemporary(ctx, e.Clock, func() error {
		project, err = inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
		return err
	})
	return project, err
}
