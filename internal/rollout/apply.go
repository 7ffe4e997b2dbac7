package rollout

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the entry point of a rollout, Roll, and the driver that runs the stages of its procedure.

// Hooks are what a rollout calls back. Each may be nil.
type Hooks struct {
	// Names updates the DNS names of the replicas during a rolling update; see plan.Request.StartsFirst.
	Names traffic.Names
	// Prepared is called after the preparation, while the Apps still run. rehearsal lists the requests to try first on a copy of the data, and is
	// nil if there is no rehearsal. A returned error must be a *Failure.
	Prepared func(ctx context.Context, rehearsal []plan.Request) error

	// Stopped is called after the stop phase, which begins the downtime if the procedure has one. An error must come from FailedTo, and causes a
	// rollback.
	Stopped func(ctx context.Context) error

	// Saved is called after the restore point is taken. Its error is handled like an error of Stopped. id identifies the rollout: once the rollout
	// is committed, the new instances have id in their tag app.KeyCommitted.
	Saved func(ctx context.Context, id string) error
}

// Roll applies changes to a group of Apps that share their restore points, so that either all Apps change or none does. After an interrupted apply,
// it does only the remaining work. It returns one Result for each App, and its error contains a *Failure.
//
// In wants, each App must come after the Apps that it depends on. The engine must hold the locks of the Apps; see LockGroup.
func (e *Engine) Roll(ctx context.Context, wants []plan.Request, hooks Hooks) ([]Result, error) {
	d := &driver{engine: e, wants: wants, hooks: hooks, results: make([]Result, len(wants)), began: e.Clock.Now()}

	err := d.observe(ctx)
	if err == nil {
		err = d.group.withTokenDeadline(ctx, d.change)
	}

	return d.end(ctx, err)
}

// Apply is ApplyGroup for one App. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	results, err := e.ApplyGroup(ctx, []plan.Request{want})
	return results[0], err
}

// ApplyGroup locks the Apps and calls Roll without hooks. It is for the provider's own Apps, such as agents and links, and for sandboxes.
func (e *Engine) ApplyGroup(ctx context.Context, wants []plan.Request) ([]Result, error) {
	locked, ctx, release, err := e.LockGroup(ctx, wants)
	if err != nil {
		return make([]Result, len(wants)), err
	}
	defer release()

	return locked.Roll(ctx, wants, Hooks{})
}

// driver holds the state of one call to Roll.
type driver struct {
	engine  *Engine
	wants   []plan.Request
	hooks   Hooks
	results []Result
	began   time.Time

	group        *group
	restoredApps []string // the Apps whose data was restored to roll back an interrupted update
	procedure    procedure
}

// change prepares the group, and runs its procedure.
func (d *driver) change(ctx context.Context) error {
	if _, err := runStages(ctx, d.group, preparation...); err != nil {
		return err
	}
	if err := d.prepareProcedure(ctx); err != nil {
		return err
	}
	if err := d.afterPrepare(ctx); err != nil {
		return err
	}
	if err := d.runProcedure(ctx, d.hooks); err != nil || !d.procedure.PlansAgain {
		return err
	}

	if err := d.prepareProcedure(ctx); err != nil {
		return err
	}
	return d.runProcedure(ctx, Hooks{})
}

// runProcedure runs the stages from Stop to Commit, with the hooks between them.
func (d *driver) runProcedure(ctx context.Context, hooks Hooks) error {
	g, p := d.group, d.procedure
	if err := d.runOrRollBack(ctx, p.Stop); err != nil {
		return err
	}
	if hooks.Stopped != nil {
		if err := hooks.Stopped(ctx); err != nil {
			return g.back(ctx, p.Back, g.first(), err)
		}
	}

	if err := d.runOrRollBack(ctx, p.Save); err != nil {
		return err
	}
	if hooks.Saved != nil {
		if err := hooks.Saved(ctx, g.rolloutID); err != nil {
			return g.back(ctx, p.Back, g.first(), err)
		}
	}

	if err := d.runOrRollBack(ctx, p.Start); err != nil {
		return err
	}
	return d.commit(ctx)
}

// observe recovers from an interrupted apply, plans the changes, and checks that the client's token is valid for long enough.
func (d *driver) observe(ctx context.Context) (err error) {
	d.group, d.restoredApps, err = d.recoverAndObserve(ctx)
	if err != nil {
		return err
	}
	return d.group.checkExpiry()
}

// prepareProcedure chooses the procedure for the current plans, and runs its Prepare stages.
func (d *driver) prepareProcedure(ctx context.Context) error {
	d.procedure = procedureOf(d.group)
	_, err := runStages(ctx, d.group, d.procedure.Prepare...)
	return err
}

func (d *driver) afterPrepare(ctx context.Context) error {
	if d.hooks.Prepared == nil {
		return nil
	}

	err := d.hooks.Prepared(ctx, d.group.rehearsal())
	if err != nil {
		for _, r := range d.group.runs {
			r.begun = false // the rollout ends before it has created or deleted an instance
		}
	}
	return err
}

// commit makes the new instances final, so an error here is not passed to runOrRollBack. Replicas that are replaced strictly one at a time have already
// committed individually.
func (d *driver) commit(ctx context.Context) error {
	_, err := runStages(ctx, d.group, d.procedure.Commit...)
	return err
}

// runOrRollBack runs stages that can be undone. If one fails, it rolls back the whole rollout, unless the failure is a late
// cancellation, or clients have been let in for good.
func (d *driver) runOrRollBack(ctx context.Context, stages []stage[*group]) error {
	failed, err := runStages(ctx, d.group, stages...)
	if err == nil || d.group.trySkipSettling(ctx, failed, err) {
		return nil
	}
	if failed.hasFinalReplica() {
		return d.completeFinal(ctx, failed, err)
	}
	return d.group.back(ctx, d.procedure.Back, failed, err)
}

// end completes the results with the final state of each App. outcome is the error of the rollout, if any.
func (d *driver) end(ctx context.Context, outcome error) ([]Result, error) {
	// Rolling back an interrupted update may have left Apps stopped.
	d.restartRestored(ctx, outcome)

	var reads sync.WaitGroup // concurrent reads share their list requests
	for n, r := range d.group.runs {
		reads.Go(func() { r.finish(r.logContext(ctx), &d.results[n], outcome) })
	}
	reads.Wait()

	d.engine.logEnd(ctx, "apply", d.began, outcome)
	return d.results, adviseRetry(ctx, outcome)
}
