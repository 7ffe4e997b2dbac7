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
func meterWork(lead *run, _ context.Context) error {
	g := lead.group
	meter := work.NewMeter(lead.Incus, lead.Clock, g.workers)
	usesOutsideData := slices.ContainsFunc(g.runs, func(r *run) bool { return r.want.UsesOutsideData() })
	signs := func(ctx context.Context) verdict.Work {
		found := meter.Signs(ctx)
		found.ReachesOut = found.ReachesOut || usesOutsideData
		return found
	}

	for _, r := range g.runs {
		if r.want.Rollout.FollowsWork {
			r.checker.Work = signs
		}
	}
	return nil
}

// workers names the running instances of the group, and those of the upstreams that it restores. An old instance beside its candidate works for its
// clients, and not for the update.
func (g *group) workers(ctx context.Context) (names []string, err error) {
	project, err := inventory.ReadProject(ctx, g.runs[0].Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	for _, r := range g.runs {
		isOld := func(raw incus.Instance) bool { return r.plan.Has(plan.Replace) && raw.Config[app.KeyRun] != r.id }
		for _, raw := range append(slices.DeleteFunc(project.OfApp(r.name), isOld), project.OfApp(r.want.App.Owned()...)...) {
			if raw.Running() {
				names = append(names, raw.Name)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}
