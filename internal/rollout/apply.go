package rollout

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Apply changes an App to its desired state. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	results, err := e.ApplyGroup(ctx, []plan.Request{want})
	return results[0], err
}

// ApplyGroup is Roll for a caller that has no locks and no Hooks.
func (e *Engine) ApplyGroup(ctx context.Context, wants []plan.Request) ([]Result, error) {
	locked, ctx, release, err := e.LockGroup(ctx, wants)
	if err != nil {
		return make([]Result, len(wants)), err
	}
	defer release()

	return locked.Roll(ctx, wants, Hooks{})
}

// Hooks holds the callbacks that run in the course of a rollout. Each may be nil.
type Hooks struct {
	// Prepared is called while the Apps still run. rehearsal has the requests to rehearse, if any. Its error must be a *Failure.
	Prepared func(ctx context.Context, rehearsal []plan.Request) error

	// The other two are called in the downtime, if there is one. Their errors are from FailedTo, and cause a rollback.
	Stopped func(ctx context.Context) error
	// Saved follows the restore point. The new instances have id in app.KeyCommitted once the rollout is committed.
	Saved func(ctx context.Context, id string) error
}

// Roll changes Apps that have their restore points together, all or nothing. An App must follow its upstreams, and the engine must have the
// locks; see LockGroup. After an interrupted apply, it does only what is still missing. It returns one Result for each App. Errors contain a *Failure.
func (e *Engine) Roll(ctx context.Context, wants []plan.Request, between Hooks) ([]Result, error) {
	d := &driver{engine: e, wants: wants, between: between, results: make([]Result, len(wants)), began: e.Clock.Now()}

	err := d.observe(ctx)
	if err == nil {
		err = d.group.beforeExpiry(ctx, d.goThrough)
	}

	return d.end(ctx, err)
}

// driver is a rollout under way.
type driver struct {
	engine  *Engine
	wants   []plan.Request
	between Hooks
	results []Result
	began   time.Time

	group    *group
	restored []string // the Apps whose interrupted update it has rolled back
	strategy strategy
}

// goThrough is the order of each rollout.
func (d *driver) goThrough(ctx context.Context) error {
	parts := []func(context.Context) error{
		d.prepare, d.afterPrepare, // the Apps run
		d.stop, d.afterStop,
		d.save, d.afterSave,
		d.start, d.commit,
		d.followNewPlan,
	}
	return inOrder(ctx, parts...)
}

func inOrder(ctx context.Context, parts ...func(context.Context) error) error {
	for _, part := range parts {
		if err := part(ctx); err != nil {
			return err
		}
	}
	return nil
}

// observe repairs what an interrupted apply has left, and plans.
func (d *driver) observe(ctx context.Context) (err error) {
	d.group, d.restored, err = d.engine.observeResolved(ctx, d.wants, d.results)
	if err != nil {
		return err
	}
	return d.group.checkExpiry()
}

// prepare checks, and gets the images.
func (d *driver) prepare(ctx context.Context) error {
	if _, err := take(ctx, d.group.runs, preparation...); err != nil {
		return err
	}
	return d.prepareStages(ctx)
}

func (d *driver) prepareStages(ctx context.Context) error {
	d.strategy = strategyOf(d.group)
	_, err := take(ctx, d.group.runs, d.strategy.Prepare...)
	return err
}

func (d *driver) afterPrepare(ctx context.Context) error {
	if d.between.Prepared == nil {
		return nil
	}

	err := d.between.Prepared(ctx, d.group.rehearsal())
	if err != nil {
		for _, one := range d.group.runs {
			one.begun = false
		}
	}
	return err
}

// stop creates the new instances and stops the old ones, if the strategy has a moment in which nothing runs.
func (d *driver) stop(ctx context.Context) error { return d.goForward(ctx, d.strategy.Stop) }

func (d *driver) afterStop(ctx context.Context) error {
	if d.between.Stopped == nil {
		return nil
	}
	return d.abortIf(ctx, d.between.Stopped(ctx))
}

// save takes the restore point of the stopped instances, and returns to another one if the request says so.
func (d *driver) save(ctx context.Context) error { return d.goForward(ctx, d.strategy.Save) }

func (d *driver) afterSave(ctx context.Context) error {
	if d.between.Saved == nil {
		return nil
	}
	return d.abortIf(ctx, d.between.Saved(ctx, d.group.pending))
}

// start brings the new instances into service.
func (d *driver) start(ctx context.Context) error { return d.goForward(ctx, d.strategy.Start) }

// commit is the point of no return. A replica that must finish before the next one stops has passed it on its own.
func (d *driver) commit(ctx context.Context) error {
	_, err := take(ctx, d.group.runs, d.strategy.Commit...)
	return err
}

// followNewPlan carries out the plan that the commit of a strategy has left.
func (d *driver) followNewPlan(ctx context.Context) error {
	if !d.strategy.PlansAgain {
		return nil
	}
	return inOrder(ctx, d.prepareStages, d.stop, d.save, d.start, d.commit)
}

// goForward takes stages that can be undone, and undoes them all after a failure.
func (d *driver) goForward(ctx context.Context, stages []stage[*run]) error {
	failed, err := take(ctx, d.group.runs, stages...)
	if err == nil || d.group.skipsSettling(ctx, failed, err) {
		return nil
	}
	return d.group.back(ctx, d.strategy.Back, failed, err)
}

// abortIf rolls back if an interlude has failed.
func (d *driver) abortIf(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	return d.group.back(ctx, d.strategy.Back, d.group.runs[0], err)
}

// end reads the Apps as they are now.
func (d *driver) end(ctx context.Context, outcome error) ([]Result, error) {
	d.engine.revive(ctx, d.group, d.wants, d.restored, outcome)

	var reads sync.WaitGroup // at the same time, they share their lists
	for n, one := range d.group.runs {
		reads.Go(func() { one.finish(one.prefix(ctx), &d.results[n], outcome) })
	}
	reads.Wait()

	d.engine.logEnd(ctx, "apply", d.began, outcome)
	return d.results, adviseRetry(ctx, outcome)
}

// skipsSettling reports whether an error is a cancellation after the last promotion. That only ends the settle time.
func (g *group) skipsSettling(ctx context.Context, failed *run, err error) bool {
	unfinished := func(r *run) bool { return r.closed || slices.ContainsFunc(r.replicas, (*replica).unfinished) }
	if !cancelled(ctx, err) || errors.As(err, new(*Failure)) || g.upgrade != nil || slices.ContainsFunc(g.runs, unfinished) {
		return false
	}
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			rep.todo = slices.DeleteFunc(rep.todo, func(s plan.Step) bool { return s == plan.Settle })
		}
	}
	failed.warn(finished, "the apply stopped after the last replica was promoted. The rollout is complete, "+
		"but the new instances were not monitored for the full settle_time.")
	return true
}
