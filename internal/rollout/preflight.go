package rollout

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/upgrade"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// forecast finds the problems of a run before it changes anything.
type forecast struct{ *run }

func forecastOf(r *run) forecast { return forecast{r} }

// Preflight returns the problems that would stop the rollout of a group, such as a name in use or a missing network. It changes nothing.
// Terraform's plan shows the problems as warnings and errors.
func (e *Engine) Preflight(ctx context.Context, apps ...Planned) (all []inventory.Problem, err error) {
	g, err := plannedGroup(ctx, e, apps)
	if err != nil {
		return nil, err
	}
	var lacking []string
	for _, r := range g.runs {
		lacking = append(lacking, container.LackingDockerEnv(r.want.App, r.plan, r.seen)...)
		problems, err := forecastOf(r).foresee(ctx)
		if err != nil {
			return nil, err
		}
		for _, p := range problems {
			if !p.OfServer {
				p.App = r.appName
			}
			all = append(all, p)
		}
	}
	err = planPruning(g, ctx)
	return slices.Concat(all, container.DockerEnvWarnings(lacking), g.pruning.Warnings()), err
}

// foresee adds to the problems of a run those that an apply finds later, and what only a plan says.
func (f forecast) foresee(ctx context.Context) ([]inventory.Problem, error) {
	problems, err := f.problems(ctx)
	if err != nil {
		return nil, err
	}
	found, ofImage, err := f.engine.Images(f.site.Architectures).Check(ctx, imageRequest(f.run))
	if err != nil {
		return nil, err
	}
	ofChecks := append(f.gateWarnings(ctx, found), monitoringOf(f.run).restartWarnings(ctx, found)...)
	ofInstances := append(preflight.CheckInstances(ctx, changeOf(f.run), found), preflight.OverwriteWarnings(ctx, changeOf(f.run))...)
	notices, err := preflight.UpstreamWarnings(ctx, changeOf(f.run))
	if err != nil {
		return nil, err
	}
	if f.members != nil {
		notices = append(notices, f.members.RecoveryWarnings(ctx)...)
	}
	notices = slices.Concat(notices, preflight.Advice(changeOf(f.run)), preflight.ReachProblems(ctx, changeOf(f.run)))
	ofReturn, err := f.restorePointProblems(ctx)
	if err != nil {
		return nil, err
	}
	ofPoints, err := f.pointStore().Warnings(ctx, plannedAppOf(f.run))
	return slices.Concat(problems, ofImage, ofChecks, ofInstances, notices, ofReturn, ofPoints, upgrade.Check(ctx, f.plan, f.members)), err
}

// Planned is the plan of an App, with the App as it was just read.
type Planned struct {
	Want plan.Request
	Seen inventory.App
	Plan plan.Plan
}

func plannedGroup(ctx context.Context, e *Engine, apps []Planned) (*group, error) {
	g := &group{}
	for _, a := range apps {
		kind, err := e.Types.Get(a.Want.App.Type)
		if err != nil {
			return nil, err
		}
		r, err := newRun(ctx, e, a, kind, nil)
		if err != nil {
			return nil, err
		}
		g.add(r)
		g.names = append(g.names, r.appName)
	}
	return g, nil
}

// UnreachableWarnings returns the notices about what a deployed App can't reach, for a plan that changes nothing.
func (e *Engine) UnreachableWarnings(ctx context.Context, a Planned) ([]inventory.Problem, error) {
	g, err := plannedGroup(ctx, e, []Planned{a})
	if err != nil {
		return nil, err
	}
	return preflight.ReachProblems(ctx, changeOf(g.first())), nil
}

// EstimateDowntime returns the expected downtime of an App, or of the services of a stack. It changes nothing.
func (e *Engine) EstimateDowntime(ctx context.Context, apps ...Planned) (preflight.Estimate, error) {
	g, err := plannedGroup(ctx, e, apps)
	if err != nil {
		return preflight.Estimate{}, err
	}
	var changes []preflight.PlannedChange
	for _, r := range g.runs {
		changes = append(changes, changeOf(r))
	}
	return preflight.Downtime(ctx, changes), nil
}

// preflight returns an error if a problem would stop the run. It is called before the first change.
func (f forecast) preflight(ctx context.Context) error {
	problems, err := f.problems(ctx)
	if err != nil {
		return f.unchangedFailure(nil, "check the server", err)
	}
	var all []error
	if len(f.group.names) > 1 && f.plan.Has(plan.Create, plan.Replace) && !f.plan.Joint && !f.want.StartsFirst() {
		all = append(all, errors.New("its new instances can't be rolled back together with other Apps. Apply this change separately"))
	}
	kind := inventory.ErrRefused
	for _, p := range problems {
		if p.WarningTitle != "" {
			continue
		}
		all = append(all, p.Err)
		if errors.Is(p.Err, inventory.ErrExists) {
			kind = inventory.ErrExists
		}
	}
	if len(all) == 0 {
		return nil
	}
	return f.unchangedFailure(kind, "start the rollout", errors.Join(all...))
}

// problems returns all problems that would stop the run, and notices for the user.
func (f forecast) problems(ctx context.Context) ([]inventory.Problem, error) {
	if len(f.seen.RestoredMembers()) > 0 { // names and volumes are about to change; the apply checks again when it has ended the return
		return plannedAppOf(f.run).InterruptedReturn(), nil
	}

	all, err := preflight.Check(ctx, changeOf(f.run))
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(p inventory.Problem) bool { // the rollout creates such an upstream first, and closes all ports first
		return f.group.hasApp(p.Upstream) || (f.plan.Joint && f.group.hasApp(p.Holder))
	})
	undecided, err := preflight.UndecidedUpstreamProblems(ctx, changeOf(f.run))
	if err != nil {
		return nil, err
	}
	unrestored, err := preflight.UnrestoredProblems(ctx, changeOf(f.run))
	if err != nil {
		return nil, err
	}
	all = slices.Concat(all, undecided, f.unheldClientProblems(), unrestored)
	ofData, err := f.pointStore().Check(ctx, plannedAppOf(f.run))
	if all = append(all, ofData...); err != nil || f.members == nil {
		return all, err
	}
	ofVolumes, err := f.members.VolumeProblems(ctx)
	return slices.Concat(all, ofVolumes, f.members.SkewProblems(ctx)), err
}

func changeOf(r *run) preflight.PlannedChange {
	return preflight.PlannedChange{
		Kind: r.kind, Want: r.want, Plan: r.plan, Seen: r.seen, Site: r.site,
		Incus: r.Incus, Reader: r.reader(), Upstreams: r.engine.newUpstreams(), Volumes: r.volumes, Remotes: r.engine.Remotes,
	}
}

func (r *run) asPlanned() Planned { return Planned{Want: r.want, Seen: r.seen, Plan: r.plan} }

// gateWarnings returns the plan's warnings about how the App's new instances will be checked. found is their image. It returns nothing for a
// service, because a stack reports this for all its services together.
func (f forecast) gateWarnings(ctx context.Context, found image.Image) []inventory.Problem {
	if f.want.App.IsService() || !f.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	return health.Update{
		Kind: f.kind, App: f.want.App, Image: found.Config, Pages: f.engine.Pages().BaselinePages(ctx, f.asPlanned())[f.appName],
		Replaces: f.plan.Has(plan.Replace), HasDowntime: f.plan.Downtime != "",
	}.Warnings()
}

// restorePointProblems returns a problem if the plan restores a restore point in which the App would not find its database.
func (f forecast) restorePointProblems(ctx context.Context) ([]inventory.Problem, error) {
	if f.plan.RestorePoint == "" || !f.plan.Has(plan.Replace) {
		return nil, nil
	}

	points, err := f.engine.RestorePoints(ctx, plannedAppOf(f.run).Owner(), f.appName)
	for _, p := range points {
		saved, _ := p.App(f.appName) // the App's image at the time of the restore point
		if p.Name != f.plan.RestorePoint || !f.want.HasImage(saved.Image) {
			continue
		}
		if incompatible := f.engine.CheckEarlierData(ctx, f.want, saved.Digest, p.TagsOf(saved, f.want.App.Config[app.KeyService])); incompatible != nil {
			return []inventory.Problem{inventory.Refusal("restore point %s %s", p.Name, incompatible)}, nil
		}
	}
	return nil, err
}
