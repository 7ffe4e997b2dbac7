package rollout

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Apply changes an App to its desired state. Errors are of type *Failure.
func (e *Engine) Apply(ctx context.Context, want plan.Request) (Result, error) {
	results, err := e.ApplyGroup(ctx, []plan.Request{want})
	return results[0], err
}

// ApplyGroup changes several Apps, all or nothing. The Apps go forward in the given order, so an App must follow its upstreams. It returns
// one Result for each App. Errors contain a *Failure.
func (e *Engine) ApplyGroup(ctx context.Context, wants []plan.Request) ([]Result, error) {
	results := make([]Result, len(wants))
	var names []string
	for _, want := range wants {
		names = append(names, want.App.Name)
	}
	locked, ctx, release, err := e.lockGroup(ctx, names, wants)
	if err != nil {
		return results, adviseRetry(ctx, err)
	}
	defer release()
	began := e.Clock.Now()
	g, restored, err := locked.observeResolved(ctx, names, wants, results) // reads, plans and checks
	if err == nil {
		err = g.beforeExpiry(ctx, g.rollOut)
	}
	locked.revive(ctx, g, wants, restored, err)
	for n, r := range g {
		r.finish(r.prefix(ctx), &results[n], err == nil)
	}
	e.logEnd(ctx, "apply", began, err)
	return results, adviseRetry(ctx, err)
}

// group is the Apps of one rollout. One App is a group of one.
type group []*run

// rollOut is the main flow. After an interrupted apply, each stage does only what is still missing.
func (g group) rollOut(ctx context.Context) error {
	if err := g.joinLockstep(ctx); err != nil { // if the data of several instances is restored together
		return err
	}
	if err := g.planPruning(ctx); err != nil {
		return g[0].unchanged(nil, "read its restore points", err)
	}
	if err := g.resumeUpstreams(ctx); err != nil {
		return err
	}
	if _, err := g.each(ctx, (*run).prepare); err != nil { // gets images and chooses nodes
		return err
	}
	if err := g.upgrade(ctx); err != nil { // a major upgrade has its own way back, and leaves an ordinary rollout to do
		return err
	}
	if err := g.undoLeftovers(ctx); err != nil { // Back, for what an interrupted apply has left
		return err
	}
	if failed, err := g.forward(ctx); err != nil {
		return g.back(ctx, failed, err)
	}
	if _, err := g.each(ctx, (*run).checkUnsettled); err != nil {
		return err
	}
	if err := g.decide(ctx); err != nil {
		return err
	}
	// The point of no return. Only in a group of one, a replica that must finish before the next one stops has passed it on its own.
	return g.commit(ctx)
}

// each calls do for one App after the other, and returns the App for which it failed.
func (g group) each(ctx context.Context, do func(*run, context.Context) error) (*run, error) {
	for _, r := range g {
		if err := do(r, r.prefix(ctx)); err != nil {
			return r, err
		}
	}
	return nil, nil
}

// forward takes the steps that can be undone. A cancellation is no failure once the last replica is promoted.
func (g group) forward(ctx context.Context) (*run, error) {
	g.markPending()
	if l := g[0].lockstep; l != nil {
		return l.forward(ctx)
	}
	r, err := g.each(ctx, (*run).forward)
	if err == nil && len(g) > 1 {
		r, err = g.each(ctx, (*run).checkStillRunning)
	}
	unfinished := func(r *run) bool { return slices.ContainsFunc(r.replicas, (*replica).unfinished) }
	if err == nil || !cancelled(ctx, err) || errors.As(err, new(*Failure)) || slices.ContainsFunc(g, unfinished) {
		return r, err
	}
	g.skipSettling(r)
	return nil, nil
}

// skipSettling ends the settle time after a cancellation, which r has noticed.
func (g group) skipSettling(r *run) {
	for _, other := range g {
		for _, rep := range other.replicas {
			rep.todo = slices.DeleteFunc(rep.todo, func(s plan.Step) bool { return s == plan.Settle })
		}
	}
	r.warn(finished, "the apply stopped after the last replica was promoted. The rollout is complete, "+
		"but the new instances were not monitored for the full settle_time.")
}

// commit deletes what the Apps no longer need. A failure in one App doesn't hold up the others.
func (g group) commit(ctx context.Context) error {
	if l := g[0].lockstep; l != nil {
		if err := l.closeJournal(ctx); err != nil {
			return g[0].stopped("record the end of the rollout", "", err)
		}
	}
	var errs []error
	for _, r := range g {
		if err := r.commit(r.prefix(ctx)); err != nil {
			errs = append(errs, err)
		}
	}
	switch len(errs) {
	case 0:
		return g.prune(ctx, true)
	case 1:
		return errs[0]
	}
	return errors.Join(errs...)
}
