package rollout

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// member is an App of a group, on its way forward or back.
type member interface{ app() *run }

func (r *run) app() *run { return r }

// stage is one thing that a strategy does with the Apps of a group.
type stage[App member] struct {
	do    func(App, context.Context) error
	order order
}

// order says for which Apps a stage is called, and when. The first failure ends the stage, and cancels the calls that run at the same time.
type order int

const (
	once       order = iota // for the first App, on behalf of all
	inTurn                  // one App after the other
	backward                // the same, from the last App
	regardless              // like inTurn, but a failure doesn't end the stage
	together                // all at the same time
	// An App waits only for its upstreams. As in Compose, it may need another one without saying so, and keep trying until that is there.
	alongUpstreams
	againstUpstreams // an App waits for those that have it as an upstream
)

// take takes stages until one fails, and returns the App for which it has failed. A stage may replace elements of apps.
func take[App member](ctx context.Context, apps []App, stages ...stage[App]) (*run, error) {
	for _, s := range stages {
		if failed, err := s.take(ctx, apps); err != nil {
			return failed, err
		}
	}
	return nil, nil
}

func (s stage[App]) take(ctx context.Context, apps []App) (failed *run, err error) {
	apps = slices.Clone(apps)
	switch s.order {
	case once:
		apps = apps[:1]
	case backward, againstUpstreams:
		slices.Reverse(apps)
	}
	if s.order >= together && len(apps) > 1 {
		return s.concurrently(ctx, apps)
	}
	for _, a := range apps {
		if one := s.do(a, a.app().prefix(ctx)); one != nil && err == nil {
			failed, err = a.app(), one
		} else if one != nil {
			err = errors.Join(err, one)
		}
		if err != nil && s.order != regardless {
			break
		}
	}
	return failed, err
}

// waits reports whether r waits for an App that comes before it.
func (o order) waits(r, other *run) bool {
	if o == againstUpstreams {
		before := other.want.Prior.Config // that of the instance that stops
		return slices.Contains(other.want.App.Named(), r.name) || before != nil && slices.Contains(before.App.Named(), r.name)
	}
	return o == alongUpstreams && slices.Contains(r.want.App.Named(), other.name)
}

func (s stage[App]) concurrently(ctx context.Context, apps []App) (failed *run, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		calls sync.WaitGroup
		mu    sync.Mutex
	)
	done := make([]chan struct{}, len(apps))
	for n, a := range apps {
		done[n] = make(chan struct{})
		calls.Go(func() {
			defer close(done[n])
			for earlier, other := range apps[:n] {
				if s.order.waits(a.app(), other.app()) {
					<-done[earlier]
				}
			}
			mine := failedTo("continue the rollout", retry.ExplainCancel(context.Cause(ctx)))
			if mine == nil {
				mine = s.do(a, a.app().prefix(ctx))
			}
			mu.Lock()
			defer mu.Unlock()
			if mine != nil && err == nil {
				failed, err = a.app(), mine
				cancel()
			}
		})
	}
	calls.Wait()
	return failed, err
}
