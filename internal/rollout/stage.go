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
	// An App waits only for the first passing check of its upstreams. As in Compose, it may need another one without saying so.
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

// uses reports whether the App has another one as its upstream, or had in the configuration of the instance that stops.
func (r *run) uses(other *run) bool {
	before := r.want.Prior.Config
	return slices.Contains(r.want.App.Named(), other.name) || (before != nil && slices.Contains(before.App.Named(), other.name))
}

func (s stage[App]) concurrently(ctx context.Context, apps []App) (failed *run, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		calls sync.WaitGroup
		mu    sync.Mutex
	)
	for _, a := range apps {
		a.app().startup = newStartup()
	}
	for n, a := range apps {
		calls.Go(func() {
			defer a.app().startup.isReady()
			if s.order == alongUpstreams {
				a.app().awaitUpstreams(ctx)
			}
			for _, other := range apps[:n] {
				if s.order == againstUpstreams && other.app().uses(a.app()) {
					<-other.app().startup.ready.Done()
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
