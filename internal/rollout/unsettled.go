package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// checkUnsettled checks the instances that an interrupted apply has promoted, before their old instances are deleted. That apply may have
// ended in the settle time, or at the start of a rollback. Their data may be days old by now, so only the user can choose to discard it.
func (r *run) checkUnsettled(ctx context.Context) error {
	if r.plan.Order == plan.Members || r.want.Ended {
		return nil
	}
	for _, rep := range r.replicas {
		at := slices.IndexFunc(rep.Discard, func(i *inventory.Instance) bool { return i.Tags.Phase == app.Active })
		if at < 0 || rep.Current == nil || rep.stage != untouched || (rep.Action != plan.Leave && !rep.staysInPlace()) {
			continue
		}
		s, limit := &health.Monitored{Name: rep.next.Name, App: rep.next.App, Started: true}, r.want.Rollout.HealthyDeadline
		r.log(r.withReplica(ctx, rep), plan.Settle.Text(rep.planned), nil)
		_, err := r.checker.Await(ctx, s, 0, limit, r.Clock.Now().Add(limit))
		if err == nil {
			s.Pages = r.pagesOf(r.planned(), rep.Current, recordedPages(rep.Current))
			err = r.checker.AwaitPages(ctx, s)
		}
		if err == nil {
			err = r.checker.StaysHealthy(ctx, s, r.want.Rollout.SettleTime, r.want.Health.Interval)
		}
		if err == nil {
			continue
		}
		f := r.stopped("confirm that "+s.Name+" stays healthy", s.Name, err)
		if ctx.Err() == nil {
			f.Kind = ErrSettle
			f.Checks = s.History.String()
			f.Output = r.outputOf(ctx, s.Name, err)
			f.Now = []string{fmt.Sprintf("An interrupted apply has promoted %s. It keeps its data, and the old instance %s and all restore points are kept.",
				s.Name, rep.Discard[at].Name)}
			f.Advice = r.adviceToReturn(ctx, rep.Discard[at])
		}
		return f
	}
	return nil
}

func (r *run) adviceToReturn(ctx context.Context, old *inventory.Instance) string {
	points, _ := r.points().List(ctx, restoreChange(r).Owner(), r.group.names) // without them, the advice lacks a name
	for _, p := range points {
		if then, there := p.App(r.name); there && then.Generation == old.Tags.Generation {
			return fmt.Sprintf("Fix the cause and apply again. Or undo your change and set restore_point = %q, to return to the data from %s.",
				p.Name, p.When())
		}
	}
	return "Fix the cause and apply again, or undo your change."
}
