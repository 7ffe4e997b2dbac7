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

// A new version may be unhealthy for a long time because it is migrating its data. To tell that from a hang, package work measures the activity of a
// group's instances, and a health gate can extend its default deadline while they are busy. This file sets up that measurement.

// setUpWorkMeter connects one activity meter to the health gates of the group's Apps, except for Apps whose deadline the user has set explicitly.
func setUpWorkMeter(g *group, ctx context.Context) error {
	meter := work.NewMeter(g.Incus, g.Clock, g.meteredInstances, g.instances.LoggedOutput)
	usesOutsideData := slices.ContainsFunc(g.runs, func(r *run) bool { return r.want.UsesOutsideData() })
	signs := func(ctx context.Context) verdict.Work {
		found := meter.Signs(ctx)
		found.HasExternalDB = found.HasExternalDB || usesOutsideData // the group may be waiting for a database that the meter can't see
		return found
	}

	for _, r := range g.runs {
		if hasDefaultDeadline := r.want.Rollout.FollowsWork; hasDefaultDeadline {
			r.checker.MeasureWork = signs
			g.workMeter = meter
		}
	}
	return sampleBaselineWork(g, ctx)
}

// sampleBaselineWork measures the activity of the old instances, so that a service that is always writing is not mistaken for a migration.
func sampleBaselineWork(g *group, ctx context.Context) error {
	if g.workMeter != nil && len(g.newInstances()) > 0 {
		includeAll := func(*run, incus.Instance) bool { return true }
		g.workMeter.SampleBefore(ctx, g.runningIn(g.first().seen.Project, includeAll))
	}
	return nil
}

// meteredInstances returns the instances whose activity may be caused by the update. It leaves out old instances that are being replaced, and those
// that are held out, because their activity comes from clients.
func (g *group) meteredInstances(ctx context.Context) ([]work.Instance, error) {
	project, err := inventory.ReadProject(ctx, g.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	return g.runningIn(project, func(r *run, raw incus.Instance) bool {
		isNew := raw.Config[app.KeyRun] == r.id // this apply has created it
		return isNew || (!r.plan.Has(plan.Replace) && !slices.ContainsFunc(r.replicas, holderOf(r).isHeldOut))
	}), nil
}

// runningIn returns the group's running instances for which include returns true, and all running instances of the upstream Apps whose data the
// group restores.
func (g *group) runningIn(project inventory.Project, include func(*run, incus.Instance) bool) (all []work.Instance) {
	for _, r := range g.runs {
		own := slices.DeleteFunc(project.OfApp(r.appName), func(raw incus.Instance) bool { return !include(r, raw) })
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
