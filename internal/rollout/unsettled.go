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

// After its promotion, a new instance is monitored for a settle time, and only then is the old instance deleted. An interrupted apply can leave a
// promoted instance that never completed this time. This file makes up for the missing check.

// checkUnsettled checks the instances that an interrupted apply has promoted, before their old instances are deleted. That apply may have ended
// during the settle time, or at the start of a rollback.
//
// A failed check causes no rollback. The instance may have been serving for days, so only the user can decide to discard its data.
func (r *run) checkUnsettled(ctx context.Context) error {
	isCluster := r.plan.Order == plan.Members
	programHasFinished := r.want.Ended
	if isCluster || programHasFinished {
		return nil
	}

	for _, rep := range r.replicas {
		// After an interrupted promotion, rep.Current is the promoted instance, and the old one is among the leftovers to delete (rep.Discard).
		oldIndex := slices.IndexFunc(rep.Discard, func(i *inventory.Instance) bool { return i.Tags.Phase == app.Active })
		keepsInstance := rep.Action == plan.Leave || rep.staysInPlace()
		if oldIndex < 0 || rep.Current == nil || rep.reached != untouched || !keepsInstance {
			continue
		}

		target, timeout := &health.Monitored{Name: rep.next.Name, App: rep.next.App, Started: true}, r.want.Rollout.HealthyDeadline
		r.log(r.withReplica(ctx, rep), plan.Settle.Text(rep.planned), nil)
		const minHealthy = 0 // one passing check is enough, because the settle time follows
		_, err := r.checker.Await(ctx, target, minHealthy, timeout, r.Clock.Now().Add(timeout))
		if err == nil {
			// Compare its HTTP responses with those recorded in its tags.
			target.BaselinePages = r.engine.Pages().pagesToProbe(r.asPlanned(), rep.Current, recordedPages(rep.Current))
			err = r.checker.AwaitPages(ctx, target)
		}
		if err == nil {
			err = r.checker.StaysHealthy(ctx, target, r.want.Rollout.SettleTime, r.want.Health.Interval)
		}
		if err == nil {
			continue
		}

		f := r.partwayFailure("confirm that "+target.Name+" stays healthy", target.Name, err)
		if ctx.Err() == nil {
			f.Kind = ErrSettle
			f.Checks = target.History.String()
			f.Output = r.outputOf(ctx, target.Name, err)
			f.Now = []string{fmt.Sprintf("An interrupted apply has promoted %s. It keeps its data, and the old instance %s and all restore points are kept.",
				target.Name, rep.Discard[oldIndex].Name)}
			f.Advice = r.rollbackAdvice(ctx, rep.Discard[oldIndex])
		}
		return f
	}
	return nil
}

// rollbackAdvice tells the user how to return to the version of the old instance. It names that instance's restore point if there is one.
func (r *run) rollbackAdvice(ctx context.Context, old *inventory.Instance) string {
	points, _ := r.pointStore().List(ctx, plannedAppOf(r).Owner(), r.group.names) // after an error, the advice names no restore point
	for _, p := range points {
		if saved, ok := p.App(r.appName); ok && saved.Generation == old.Tags.Generation {
			return fmt.Sprintf("Fix the cause and apply again. Or undo your change and set restore_point = %q, to return to the data from %s.",
				p.Name, p.When())
		}
	}
	return "Fix the cause and apply again, or undo your change."
}
