package rollout

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Apply changes an App to its desired state. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	results, err := e.ApplyGroup(ctx, []plan.Request{want})
	return results[0], err
}

// ApplyGroup locks Apps, and takes a Rollout from its start to its end. It returns one Result for each App. Errors contain a *Failure.
func (e *Engine) ApplyGroup(ctx context.Context, wants []plan.Request) ([]Result, error) {
	locked, ctx, release, err := e.LockGroup(ctx, wants)
	if err != nil {
		return make([]Result, len(wants)), err
	}
	defer release()
	r := locked.NewRollout(wants)
	err = r.Prepare(ctx)
	if err == nil {
		err = r.Stop(ctx)
	}
	if err == nil {
		err = r.Save(ctx)
	}
	if err == nil {
		err = r.Start(ctx)
	}
	return r.End(ctx, err)
}

// Rollout changes Apps that have their restore points together, all or nothing. Call Prepare, Stop, Save and Start until one fails, and then End.
// After an interrupted apply, each does only what is still missing.
type Rollout struct {
	engine  *Engine
	wants   []plan.Request
	results []Result
	began   time.Time

	// Set by Prepare.
	group    *group
	strategy strategy
	restored []string // the Apps whose interrupted update it has rolled back
	waiting  bool     // it has succeeded, and Stop has not been called
}

// NewRollout returns the rollout of a group. An App must follow its upstreams. The engine must have the locks; see LockGroup.
func (e *Engine) NewRollout(wants []plan.Request) *Rollout {
	return &Rollout{engine: e, wants: wants, results: make([]Result, len(wants)), began: e.Clock.Now(), group: &group{}}
}

// Prepare repairs what an interrupted apply has left, plans, checks, and gets the images. The Apps keep running.
func (r *Rollout) Prepare(ctx context.Context) (err error) {
	r.group, r.restored, err = r.engine.observeResolved(ctx, r.wants, r.results)
	if err != nil {
		return err
	}
	g := r.group
	if err := g.checkExpiry(); err != nil {
		return err
	}
	err = g.beforeExpiry(ctx, func(ctx context.Context) error {
		if _, err := take(ctx, g.runs, preparation...); err != nil {
			return err
		}
		r.strategy = strategyOf(g)
		_, err := take(ctx, g.runs, r.strategy.Prepare...)
		return err
	})
	r.waiting = err == nil
	return err
}

// Stop creates the new instances and stops the old ones, if the strategy has a moment in which nothing runs. It rolls back after a failure.
func (r *Rollout) Stop(ctx context.Context) error {
	r.waiting = false
	return r.group.beforeExpiry(ctx, func(ctx context.Context) error { return r.goForward(ctx, r.strategy.Stop) })
}

// Save takes the restore point of the stopped instances, and returns to another one if the request says so. It rolls back after a failure.
func (r *Rollout) Save(ctx context.Context) error {
	return r.group.beforeExpiry(ctx, func(ctx context.Context) error { return r.goForward(ctx, r.strategy.Save) })
}

// ID returns what the new instances have in app.KeyCommitted once the rollout is committed. It is set by Stop.
func (r *Rollout) ID() string { return r.group.pending }

// Abort takes the place of Start if the caller has failed at something. It rolls back.
func (r *Rollout) Abort(ctx context.Context, doing string, cause error) error {
	return r.group.back(ctx, r.strategy.Back, r.group.runs[0], failedTo(doing, cause))
}

// Start brings the new instances into service and commits, or it rolls back.
func (r *Rollout) Start(ctx context.Context) error {
	return r.group.beforeExpiry(ctx, func(ctx context.Context) error {
		if err := r.startAndCommit(ctx); err != nil || !r.strategy.PlansAgain {
			return err
		}
		r.strategy = strategyOf(r.group)
		if _, err := take(ctx, r.group.runs, r.strategy.Prepare...); err != nil {
			return err
		}
		if err := r.goForward(ctx, slices.Concat(r.strategy.Stop, r.strategy.Save)); err != nil {
			return err
		}
		return r.startAndCommit(ctx)
	})
}

func (r *Rollout) startAndCommit(ctx context.Context) error {
	if err := r.goForward(ctx, r.strategy.Start); err != nil {
		return err
	}
	// The point of no return. A replica that must finish before the next one stops has passed it on its own.
	_, err := take(ctx, r.group.runs, r.strategy.Commit...)
	return err
}

// goForward takes stages that can be undone, and undoes them all after a failure.
func (r *Rollout) goForward(ctx context.Context, stages []stage[*run]) error {
	failed, err := take(ctx, r.group.runs, stages...)
	if err == nil || r.group.skipsSettling(ctx, failed, err) {
		return nil
	}
	return r.group.back(ctx, r.strategy.Back, failed, err)
}

// End reads the Apps as they are now. outcome is the first error of the rollout, or of what its caller has done in between.
func (r *Rollout) End(ctx context.Context, outcome error) ([]Result, error) {
	for _, one := range r.group.runs {
		one.begun = one.begun && !r.waiting
	}
	r.engine.revive(ctx, r.group, r.wants, r.restored, outcome)
	var reads sync.WaitGroup // at the same time, they share their lists
	for n, one := range r.group.runs {
		reads.Go(func() { one.finish(one.prefix(ctx), &r.results[n], outcome) })
	}
	reads.Wait()
	r.engine.logEnd(ctx, "apply", r.began, outcome)
	return r.results, adviseRetry(ctx, outcome)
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
