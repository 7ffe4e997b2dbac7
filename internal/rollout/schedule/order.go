// Package schedule orders the work of a rollout that covers a group of Apps, such as the services of a stack. A rollout consists of stages, and each
// stage calls a function for the Apps of the group: one after the other, concurrently, or in dependency order. The Apps that an App depends on are its
// upstreams.
package schedule

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// Order specifies for which Apps a stage is called, and when. Except with Regardless, the first failure ends the stage and cancels the calls that are
// still running.
type Order int

// The values of Order. Together and all later values are concurrent.
const (
	InTurn     Order = iota // one App after the other
	Backward                // one after the other, starting with the last App
	Regardless              // like InTurn, but a failure doesn't end the stage
	Together                // all at the same time
	// AlongUpstreams starts each App as soon as its upstreams have passed their first health check. It doesn't wait for their whole gate, because, as in
	// Compose, an App may need another App without declaring that.
	AlongUpstreams
	AgainstUpstreams // each App waits until the Apps that depend on it are done
)

// Run calls do with the index of each App. In apps, upstreams must come before the Apps that depend on them. If a call fails, Run returns the index of
// the first App that failed, and the error. With Regardless, the errors of later calls are joined to it.
//
// In a concurrent order, do is also called after another App has failed, so it must first check whether its context is cancelled.
func (o Order) Run(ctx context.Context, apps []*App, do func(ctx context.Context, index int) error) (failedIndex int, err error) {
	var indexes []int
	for n := range apps {
		indexes = append(indexes, n)
	}
	if o == Backward || o == AgainstUpstreams {
		slices.Reverse(indexes)
	}

	if o.IsConcurrent(len(apps)) {
		return o.runConcurrently(ctx, apps, indexes, do)
	}
	for _, n := range indexes {
		if callErr := do(ctx, n); callErr != nil && err == nil {
			failedIndex, err = n, callErr
		} else if callErr != nil {
			err = errors.Join(err, callErr)
		}
		if err != nil && o != Regardless {
			break
		}
	}
	return failedIndex, err
}

// IsConcurrent reports whether this order runs the given number of Apps concurrently.
func (o Order) IsConcurrent(apps int) bool { return o >= Together && apps > 1 }

func (o Order) runConcurrently(ctx context.Context, apps []*App, indexes []int, do func(context.Context, int) error) (failedIndex int, err error) {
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
			defer apps[n].RecordReady() // also after a failure, so that no other App waits forever
			switch o {
			case AlongUpstreams:
				apps[n].awaitUpstreams(ctx, apps)
			case AgainstUpstreams:
				apps[n].awaitDependents(apps[n+1:])
			}
			callErr := do(ctx, n)
			mu.Lock()
			defer mu.Unlock()
			if callErr != nil && err == nil {
				failedIndex, err = n, callErr
				cancel()
			}
		})
	}
	calls.Wait()
	return failedIndex, err
}
