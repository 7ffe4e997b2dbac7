package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/work"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// meterWork lets the gates of a group see whether it works, unless the user has fixed their deadline.
func meterWork(lead *run, ctx context.Context) error {
	g := lead.group
	meter := work.NewMeter(lead.Incus, lead.Clock, g.workers, lead.instances.LoggedOutput)
	usesOutsideData := slices.ContainsFunc(g.runs, func(r *run) bool { return r.want.UsesOutsideData() })
	signs := func(ctx context.Context) verdict.Work {
		found := meter.Signs(ctx)
		found.ReachesOut = found.ReachesOut || usesOutsideData
		return found
	}

	for _, r := range g.runs {
		if r.want.Rollout.FollowsWork {
			r.checker.Work = signs
			g.meter = meter
		}
	}
	return sampleUsualWork(lead, ctx)
}

// sampleUsualWork measures what the old instances do, so that the gates don't take a service that always writes for a migration.
func sampleUsualWork(lead *run, ctx context.Context) error {
	g := lead.group
	if g.meter != nil && len(g.newcomers()) > 0 {
		g.meter.SampleBefore(ctx, g.runningIn(lead.seen.Project, func(*run, incus.Instance) bool { return true }))
	}
	return nil
}

// workers returns the instances whose work may be that of the update. An old instance beside its candidate works for its clients.
func (g *group) workers(ctx context.Context) ([]work.Instance, error) {
	project, err := inventory.ReadProject(ctx, g.runs[0].Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	return g.runningIn(project, func(r *run, raw incus.Instance) bool {
		return !r.plan.Has(plan.Replace) || raw.Config[app.KeyRun] == r.id
	}), nil
}

// runningIn returns those running instances of the group that count, and all of the upstreams that it restores.
func (g *group) runningIn(project inventory.Project, counts func(*run, incus.Instance) bool) (all []work.Instance) {
	for _, r := range g.runs {
		own := slices.DeleteFunc(project.OfApp(r.name), func(raw incus.Instance) bool { return !counts(r, raw) })
		for _, raw := range append(own, project.OfApp(r.want.App.Owned()...)...) {
			i := work.Instance{
				Name: raw.Name, Replica: raw.Config[app.KeyApp] + "/" + raw.Config[app.KeyReplica],
				Started: raw.LastUsedAt.Unix(), IsNew: raw.Config[app.KeyRun] == r.id,
			}
			isListed := slices.ContainsFunc(all, func(other work.Instance) bool { return other.Name == i.Name })
			if raw.Running() && !isListed {
				all = append(all, i)
			}
		}
	}
	return all
}
