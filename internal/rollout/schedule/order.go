// Package schedule decides when a stage of a rollout is called for which App of a group, and what a starting App waits for.
package schedule

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// Order says for which Apps a stage is called, and when. The first failure ends the stage, and cancels the calls that run at the same time.
type Order int

// The values of Order.
const (
	Once       Order = iota // for the first App, on behalf of all
	InTurn                  // one App after the other
	Backward                // the same, from the last App
	Regardless              // like InTurn, but a failure doesn't end the stage
	Together                // all at the same time
	// An App waits only for the first passing check of its upstreams. As in Compose, it may need another one without saying so.
	AlongUpstreams
	AgainstUpstreams // an App waits for those that have it as an upstream
)

// Run calls do with the index of each App. It returns the index of the first one for which that has failed.
// If the Apps run at the same time, do must check first whether its context is cancelled.
func (o Order) Run(ctx context.Context, apps []*App, do func(ctx context.Context, index int) error) (failed int, err error) {
	var indexes []int
	for n := range apps {
		indexes = append(indexes, n)
	}
	switch o {
	case Once:
		indexes = indexes[:1]
	case Backward, AgainstUpstreams:
		slices.Reverse(indexes)
	}
	if o.IsConcurrent(len(apps)) {
		return o.runConcurrently(ctx, apps, indexes, do)
	}
	for _, n := range indexes {
		if one := do(ctx, n); one != nil && err == nil {
			failed, err = n, one
		} else if one != nil {
			err = errors.Join(err, one)
		}
		if err != nil && o != Regardless {
			break
		}
	}
	return failed, err
}

// IsConcurrent reports whether so many Apps run at the same time.
func (o Order) IsConcurrent(apps int) bool { return o >= Together && apps > 1 }

func (o Order) runConcurrently(ctx context.Context, apps []*App, indexes []int, do func(context.Context, int) error) (failed int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		calls sync.WaitGroup
		mu    sync.Mutex
	)
	for _, a := range apps {
		a.progress = newProgress()
	}
	for _, n := range indexes {
		calls.Go(func() {
			defer apps[n].RecordReady()
			switch o {
			case AlongUpstreams:
				apps[n].awaitUpstreams(ctx, apps)
			case AgainstUpstreams:
				apps[n].awaitDependents(apps[n+1:])
			}
			mine := do(ctx, n)
			mu.Lock()
			defer mu.Unlock()
			if mine != nil && err == nil {
				failed, err = n, mine
				cancel()
			}
		})
	}
	calls.Wait()
	return failed, err
}
