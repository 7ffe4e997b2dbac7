package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/schedule"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A procedure (procedure.go) is a list of stages. Each stage ends before the next one begins. It either acts once on the whole group, or on each of its
// Apps in an order of package schedule.

// stage acts on a *group, or during a rollback on a *groupRollback. After an error, it returns the App under which that is reported.
type stage[Group any] func(context.Context, Group) (failed *run, err error)

// Short names for the orders, which keep the tables in procedure.go readable. An upstream is an App that another App depends on.
const (
	sequential      = schedule.InTurn           // one App after another
	reversed        = schedule.Backward         // one App after another, starting with the last
	continueOnError = schedule.Regardless       // like sequential, but a failure doesn't end the stage
	concurrent      = schedule.Together         // all Apps at the same time
	upstreamsFirst  = schedule.AlongUpstreams   // each App waits for its upstreams
	upstreamsLast   = schedule.AgainstUpstreams // each App waits for the Apps that depend on it
)

// once returns a stage that acts on the whole group.
func once[Group interface{ first() *run }](do func(Group, context.Context) error) stage[Group] {
	return func(ctx context.Context, g Group) (*run, error) { return g.first(), do(g, g.first().logContext(ctx)) }
}

// each returns a stage that acts on each App.
func each(order schedule.Order, do func(*run, context.Context) error) stage[*group] {
	return func(ctx context.Context, g *group) (*run, error) {
		return g.forEachApp(ctx, order, func(ctx context.Context, n int) error { return do(g.runs[n], ctx) })
	}
}

// eachBack returns a stage of a rollback that acts on each App.
func eachBack(order schedule.Order, do func(*rollback, context.Context) error) stage[*groupRollback] {
	return func(ctx context.Context, b *groupRollback) (*run, error) {
		return b.forEachApp(ctx, order, func(ctx context.Context, n int) error { return do(b.apps[n], ctx) })
	}
}

// runStages runs stages until one fails, and returns the App for which it failed.
func runStages[Group any](ctx context.Context, g Group, stages ...stage[Group]) (*run, error) {
	for _, s := range stages {
		if failed, err := s(ctx, g); err != nil {
			return failed, err
		}
	}
	return nil, nil
}

// forEachApp calls do with the index of each App. The returned App is meaningful only if there is an error.
func (g *group) forEachApp(ctx context.Context, order schedule.Order, do func(ctx context.Context, n int) error) (*run, error) {
	var entries []*schedule.App
	for _, r := range g.runs {
		entries = append(entries, r.turn)
	}

	failed, err := order.Run(ctx, entries, func(ctx context.Context, n int) error {
		if cause := context.Cause(ctx); cause != nil && order.IsConcurrent(len(entries)) {
			return failedTo("continue the rollout", retry.ExplainCancel(cause))
		}
		return do(g.runs[n].logContext(ctx), n)
	})
	return g.runs[failed], err
}

// newScheduleEntry describes an App and its dependencies for package schedule.
func (s *scope) newScheduleEntry(want plan.Request) *schedule.App {
	needs := schedule.Needs{
		Name: want.App.Name, Upstreams: want.App.Named(), ListenTimeout: want.Rollout.MinHealthyTime, Clock: s.Clock, Listens: s.listens,
		Loose: want.Start.Loose, // the upstreams not to wait for, because they may become healthy only once this App runs
	}
	if before := want.Prior.Config; before != nil {
		needs.OldUpstreams = before.App.Named() // the upstreams in the previous configuration
	}
	return schedule.NewApp(needs)
}

// listens reports whether an instance listens on any TCP port. It also returns true if the instance has stopped or can't be read, so that no App
// keeps waiting for it. It implements schedule.Needs.Listens.
func (s *scope) listens(ctx context.Context, instance string) bool {
	ports, _ := sockets.Open(ctx, s.Incus, instance)
	raw, _, err := s.Incus.GetInstance(ctx, instance)
	return len(ports.TCP) > 0 || err != nil || !raw.Running()
}
