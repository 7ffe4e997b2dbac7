package rollout

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the entry points of a rollout, and the driver that takes a group of Apps through its phases: prepare, stop, save, start and commit.
// The group's procedure defines each phase as a list of stages, which are functions that act on the Apps; see procedure.go. A run is the part of the
// rollout that changes one App.

// Apply changes an App to its desired state. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	results, err := e.ApplyGroup(ctx, []plan.Request{want})
	return results[0], err
}

// ApplyGroup locks the Apps and calls Roll without hooks.
func (e *Engine) ApplyGroup(ctx context.Context, wants []plan.Request) ([]Result, error) {
	locked, ctx, release, err := e.LockGroup(ctx, wants)
	if err != nil {
		return make([]Result, len(wants)), err
	}
	defer release()

	return locked.Roll(ctx, wants, Hooks{})
}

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
		err = d.group.withTokenDeadline(ctx, d.runPhases)
	}

	return d.end(ctx, err)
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

// runPhases runs the phases of the rollout, with the hooks between them.
func (d *driver) runPhases(ctx context.Context) error {
	phases := []func(context.Context) error{
		d.prepare, d.afterPrepare, // the Apps are still running
		d.stop, d.afterStop,
		d.save, d.afterSave,
		d.start, d.commit,
		d.applyNewPlan,
	}
	return runInOrder(ctx, phases...)
}

// runInOrder calls the functions one after another, and stops at the first error.
func runInOrder(ctx context.Context, phases ...func(context.Context) error) error {
	for _, phase := range phases {
		if err := phase(ctx); err != nil {
			return err
		}
	}
	return nil
}

// observe recovers from an interrupted apply, plans the changes, and checks that the client's token is valid for long enough.
func (d *driver) observe(ctx context.Context) (err error) {
	d.group, d.restoredApps, err = d.recoverAndObserve(ctx)
	if err != nil {
		return err
	}
	return d.group.checkExpiry()
}

// prepare runs the stages that all procedures share, such as downloading images, and then the procedure's own preparation.
func (d *driver) prepare(ctx context.Context) error {
	if _, err := runStages(ctx, d.group, preparation...); err != nil {
		return err
	}
	return d.prepareProcedure(ctx)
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

// stop creates the new instances and stops the old ones. It does nothing unless the procedure stops the Apps together.
func (d *driver) stop(ctx context.Context) error { return d.runOrRollBack(ctx, d.procedure.Stop) }

func (d *driver) afterStop(ctx context.Context) error {
	if d.hooks.Stopped == nil {
		return nil
	}
	return d.rollBackOnError(ctx, d.hooks.Stopped(ctx))
}

// save takes a restore point, which consists of snapshots of the stopped instances' volumes. If the user has asked to go back to an earlier restore
// point, save then restores that data.
func (d *driver) save(ctx context.Context) error { return d.runOrRollBack(ctx, d.procedure.Save) }

func (d *driver) afterSave(ctx context.Context) error {
	if d.hooks.Saved == nil {
		return nil
	}
	return d.rollBackOnError(ctx, d.hooks.Saved(ctx, d.group.rolloutID))
}

// start brings the new instances into service.
func (d *driver) start(ctx context.Context) error { return d.runOrRollBack(ctx, d.procedure.Start) }

// commit makes the new instances final, so an error here is not passed to runOrRollBack. Replicas that are replaced strictly one at a time have already
// committed individually.
func (d *driver) commit(ctx context.Context) error {
	_, err := runStages(ctx, d.group, d.procedure.Commit...)
	return err
}

// applyNewPlan runs the phases a second time if the procedure's commit has produced a new plan, as a major upgrade does.
func (d *driver) applyNewPlan(ctx context.Context) error {
	if !d.procedure.PlansAgain {
		return nil
	}
	return runInOrder(ctx, d.prepareProcedure, d.stop, d.save, d.start, d.commit)
}

// runOrRollBack runs stages that can be undone. If one fails, it rolls back the whole rollout.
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

// rollBackOnError rolls back the rollout if err, the result of a hook, is not nil.
func (d *driver) rollBackOnError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	return d.group.back(ctx, d.procedure.Back, d.group.runs[0], err) // a hook belongs to no App, so its error is reported under the first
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

// trySkipSettling reports whether err is a cancellation that arrived after the last promotion. Such a cancellation causes no rollback. Instead,
// trySkipSettling drops the remaining settle steps (the monitoring after a promotion) and adds a warning to failed, the run that returned err.
func (g *group) trySkipSettling(ctx context.Context, failed *run, err error) bool {
	isNotServingYet := func(r *run) bool {
		hasClosedPorts := r.closed
		return hasClosedPorts || slices.ContainsFunc(r.replicas, (*replica).unfinished)
	}
	isOnlyCancelled := cancelled(ctx, err) && !errors.As(err, new(*Failure))
	isMajorUpgrade := g.upgrade != nil
	if !isOnlyCancelled || isMajorUpgrade || slices.ContainsFunc(g.runs, isNotServingYet) {
		return false
	}

	for _, r := range g.runs {
		for _, rep := range r.replicas {
			rep.todo = rep.todo.Without(plan.Settle)
		}
	}
	failed.warn(completedAnywayTitle, "the apply stopped after the last replica was promoted. The rollout is complete, "+
		"but the new instances were not monitored for the full settle_time.")
	return true
}
