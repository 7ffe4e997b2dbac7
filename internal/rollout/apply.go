package rollout

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Apply changes an App to its desired state. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	results, err := e.ApplyGroup(ctx, []plan.Request{want})
	return results[0], err
}

// ApplyGroup changes Apps that have their restore points together, all or nothing. An App must follow its upstreams. It returns one Result for
// each App. Errors contain a *Failure.
func (e *Engine) ApplyGroup(ctx context.Context, wants []plan.Request) ([]Result, error) {
	results := make([]Result, len(wants))
	locked, ctx, release, err := e.lockGroup(ctx, wants)
	if err != nil {
		return results, adviseRetry(ctx, err)
	}
	defer release()

	began := e.Clock.Now()
	g, restored, err := locked.observeResolved(ctx, wants, results) // reads, plans and checks
	if err == nil {
		err = g.beforeExpiry(ctx, g.rollOut)
	}
	locked.revive(ctx, g, wants, restored, err)
	var reads sync.WaitGroup // at the same time, they share their lists
	for n, r := range g.runs {
		reads.Go(func() { r.finish(r.prefix(ctx), &results[n], err == nil) })
	}
	reads.Wait()
	e.logEnd(ctx, "apply", began, err)
	return results, adviseRetry(ctx, err)
}

// rollOut is the main flow. After an interrupted apply, each stage does only what is still missing.
func (g *group) rollOut(ctx context.Context) error {
	s := strategyOf(g.runs)
	if _, err := take(ctx, g.runs, s.Prepare...); err != nil {
		return err
	}
	if failed, err := take(ctx, g.runs, s.Forward...); err != nil && !g.skipsSettling(ctx, failed, err) {
		return g.back(ctx, s.Back, failed, err)
	}
	// The point of no return. A replica that must finish before the next one stops has passed it on its own.
	_, err := take(ctx, g.runs, s.Commit...)
	return err
}

// skipsSettling reports whether the error of Forward is a cancellation after the last promotion. That only ends the settle time.
func (g *group) skipsSettling(ctx context.Context, failed *run, err error) bool {
	unfinished := func(r *run) bool { return r.closed || slices.ContainsFunc(r.replicas, (*replica).unfinished) }
	if !cancelled(ctx, err) || errors.As(err, new(*Failure)) || slices.ContainsFunc(g.runs, unfinished) {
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
