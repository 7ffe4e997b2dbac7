package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/schedule"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// member is an App of a group, on its way forward or back.
type member interface{ app() *run }

func (r *run) app() *run { return r }

// stage is one thing that a strategy does with the Apps of a group.
type stage[App member] struct {
	do    func(App, context.Context) error
	order schedule.Order
}

// The orders, as strategy.go writes them.
const (
	once             = schedule.Once
	inTurn           = schedule.InTurn
	backward         = schedule.Backward
	regardless       = schedule.Regardless
	together         = schedule.Together
	alongUpstreams   = schedule.AlongUpstreams
	againstUpstreams = schedule.AgainstUpstreams
)

// take takes stages until one fails, and returns the App for which it has failed. A stage may replace elements of apps.
func take[App member](ctx context.Context, apps []App, stages ...stage[App]) (*run, error) {
	for _, s := range stages {
		if failed, err := s.take(ctx, slices.Clone(apps)); err != nil {
			return failed, err
		}
	}
	return nil, nil
}

func (s stage[App]) take(ctx context.Context, apps []App) (*run, error) {
	var turns []*schedule.App
	for _, a := range apps {
		turns = append(turns, a.app().turn)
	}
	failed, err := s.order.Run(ctx, turns, func(ctx context.Context, n int) error {
		if cause := context.Cause(ctx); cause != nil && s.order.IsConcurrent(len(apps)) {
			return failedTo("continue the rollout", retry.ExplainCancel(cause))
		}
		return s.do(apps[n], apps[n].app().prefix(ctx))
	})
	return apps[failed].app(), err
}

// newTurn returns the App for package schedule.
func (e *Engine) newTurn(want plan.Request) *schedule.App {
	needs := schedule.Needs{
		Name: want.App.Name, Upstreams: want.App.Named(), Loose: want.Start.Loose, Patience: want.Rollout.MinHealthyTime, Clock: e.Clock, Listens: e.listens,
	}
	if before := want.Prior.Config; before != nil {
		needs.Former = before.App.Named()
	}
	return schedule.NewApp(needs)
}

// listens is schedule.Needs.Listens.
func (e *Engine) listens(ctx context.Context, instance string) bool {
	ports, _ := sockets.Open(ctx, e.Incus, instance)
	raw, _, err := e.Incus.GetInstance(ctx, instance)
	return len(ports.TCP) > 0 || err != nil || !raw.Running()
}
