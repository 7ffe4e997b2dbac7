package rollout

import (
	"context"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// The functions in this file are like group.each, but call do for the services of a stack at the same time. The first failure cancels the
// other calls.

func (g group) together(ctx context.Context, do func(*run, context.Context) error) (*run, error) {
	return g.concurrently(ctx, func(_, _ *run) bool { return false }, do)
}

// alongUpstreams lets a service wait only for its upstreams. As in Compose, it may need another service without saying so, and keep trying
// until that is there.
func (g group) alongUpstreams(ctx context.Context, do func(*run, context.Context) error) (*run, error) {
	return g.concurrently(ctx, func(r, other *run) bool { return slices.Contains(r.want.App.Named(), other.name) }, do)
}

// againstUpstreams lets a service wait for those that have it as an upstream.
func (g group) againstUpstreams(ctx context.Context, do func(*run, context.Context) error) (*run, error) {
	return g.backward().concurrently(ctx, func(r, other *run) bool {
		before := other.want.Prior.Config // that of the instance that stops
		return slices.Contains(other.want.App.Named(), r.name) || before != nil && slices.Contains(before.App.Named(), r.name)
	}, do)
}

func (g group) backward() group {
	backward := slices.Clone(g)
	slices.Reverse(backward)
	return backward
}

// concurrently lets each call wait for those of the preceding Apps for which waits returns true.
func (g group) concurrently(ctx context.Context, waits func(r, other *run) bool, do func(*run, context.Context) error) (failed *run, err error) {
	if g[0].want.App.Stack == "" {
		return g.each(ctx, do)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		calls sync.WaitGroup
		mu    sync.Mutex
	)
	done := make([]chan struct{}, len(g))
	for n, r := range g {
		done[n] = make(chan struct{})
		calls.Go(func() {
			defer close(done[n])
			for earlier, other := range g[:n] {
				if waits(r, other) {
					<-done[earlier]
				}
			}
			mine := failedTo("continue the rollout", retry.ExplainCancel(context.Cause(ctx)))
			if mine == nil {
				mine = do(r, r.prefix(ctx))
			}
			mu.Lock()
			defer mu.Unlock()
			if mine != nil && err == nil {
				failed, err = r, mine
				cancel()
			}
		})
	}
	calls.Wait()
	return failed, err
}
