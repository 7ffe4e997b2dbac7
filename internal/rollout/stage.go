package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/schedule"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A strategy (strategy.go) is a list of stages. Each stage applies one function to the Apps of a group in a given order, and ends before the next
// stage begins. This file runs stages, using package schedule for the ordering.

// participant is the state of one App that a stage works on: a *run during the rollout, or a *rollback while it is undone.
type participant interface{ app() *run }

func (r *run) app() *run { return r }

// stage is a function to call for the Apps of a group, and the order in which to call it.
type stage[App participant] struct {
	do    func(App, context.Context) error
	order schedule.Order
}

// Short names for the orders, which keep the tables in strategy.go readable. An upstream is an App that another App depends on.
const (
	once            = schedule.Once             // only for the first App, on behalf of the whole group
	sequential      = schedule.InTurn           // one App after another
	reversed        = schedule.Backward         // one App after another, starting with the last
	continueOnError = schedule.Regardless       // like sequential, but a failure doesn't end the stage
	concurrent      = schedule.Together         // all Apps at the same time
	upstreamsFirst  = schedule.AlongUpstreams   // each App waits for its upstreams
	upstreamsLast   = schedule.AgainstUpstreams // each App waits for the Apps that depend on it
)

// runStages runs stages until one fails, and returns the App for which it failed. A stage may replace elements of apps, and the following stages
// then see the replacements.
func runStages[App participant](ctx context.Context, apps []App, stages ...stage[App]) (*run, error) {
	for _, s := range stages {
		if failed, err := s.runFor(ctx, slices.Clone(apps)); err != nil {
			return failed, err
		}
	}
	return nil, nil
}

// runFor runs the stage for apps. The returned App is the one that failed, and is meaningful only if there is an error.
func (s stage[App]) runFor(ctx context.Context, apps []App) (*run, error) {
	var entries []*schedule.App // from newScheduleEntry
	for _, a := range apps {
		entries = append(entries, a.app().turn)
	}

	failed, err := s.order.Run(ctx, entries, func(ctx context.Context, n int) error {
		if cause := context.Cause(ctx); cause != nil && s.order.IsConcurrent(len(apps)) {
			return failedTo("continue the rollout", retry.ExplainCancel(cause))
		}
		return s.do(apps[n], apps[n].app().logContext(ctx))
	})
	return apps[failed].app(), err
}

// newScheduleEntry describes an App and its dependencies for package schedule.
func (e *Engine) newScheduleEntry(want plan.Request) *schedule.App {
	needs := schedule.Needs{
		Name: want.App.Name, Upstreams: want.App.Named(), ListenTimeout: want.Rollout.MinHealthyTime, Clock: e.Clock, Listens: e.listens,
		Loose: want.Start.Loose, // the upstreams not to wait for, because they may become healthy only once this App runs
	}
	if before := want.Prior.Config; before != nil {
		needs.OldUpstreams = before.App.Named() // the upstreams in the previous configuration
	}
	return schedule.NewApp(needs)
}

// listens reports whether an instance listens on any TCP port. It also returns true if the instance has stopped or can't be read, so that no App
// keeps waiting for it. It implements schedule.Needs.Listens.
func (e *Engine) listens(ctx context.Context, instance string) bool {
	ports, _ := sockets.Open(ctx, e.Incus, instance)
	raw, _, err := e.Incus.GetInstance(ctx, instance)
	return len(ports.TCP) > 0 || err != nil || !raw.Running()
}
