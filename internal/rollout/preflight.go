package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/upgrade"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Preflight returns the problems that would stop the rollout of a group, such as a name in use or a missing network. It changes nothing.
// Terraform's plan shows the problems as warnings and errors.
func (e *Engine) Preflight(ctx context.Context, apps ...Planned) (all []inventory.Problem, err error) {
	g, err := e.plannedGroup(ctx, apps)
	if err != nil {
		return nil, err
	}
	var lacking []string
	for _, r := range g.runs {
		lacking = append(lacking, container.LackingDockerEnv(r.want.App, r.plan, r.seen)...)
		problems, err := r.foresee(ctx)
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
func (r *run) foresee(ctx context.Context) ([]inventory.Problem, error) {
	problems, err := r.problems(ctx)
	if err != nil {
		return nil, err
	}
	found, ofImage, err := r.engine.images(r.site.Architectures).Check(ctx, imageRequest(r))
	if err != nil {
		return nil, err
	}
	ofChecks := append(r.gateWarnings(ctx, found), r.restartWarnings(ctx, found)...)
	ofInstances := append(preflight.CheckInstances(ctx, changeOf(r), found), preflight.OverwriteWarnings(ctx, changeOf(r))...)
	notices, err := preflight.UpstreamWarnings(ctx, changeOf(r))
	if err != nil {
		return nil, err
	}
	if r.members != nil {
		notices = append(notices, r.members.RecoveryWarnings(ctx)...)
	}
	notices = slices.Concat(notices, preflight.Advice(changeOf(r)), preflight.ReachProblems(ctx, changeOf(r)))
	ofReturn, err := r.restorePointProblems(ctx)
	if err != nil {
		return nil, err
	}
	ofPoints, err := r.pointStore().Warnings(ctx, plannedAppOf(r))
	return slices.Concat(problems, ofImage, ofChecks, ofInstances, notices, ofReturn, ofPoints, upgrade.Check(ctx, r.plan, r.members)), err
}

// Planned is the plan of an App, with the App as it was just read.
type Planned struct {
	Want plan.Request
	Seen inventory.App
	Plan plan.Plan
}

func (e *Engine) plannedGroup(ctx context.Context, apps []Planned) (*group, error) {
	g := &group{}
	for _, a := range apps {
		kind, err := e.Types.Get(a.Want.App.Type)
		if err != nil {
			return nil, err
		}
		r, err := e.newRun(ctx, a.Want, kind, a.Plan, a.Seen)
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
	g, err := e.plannedGroup(ctx, []Planned{a})
	if err != nil {
		return nil, err
	}
	return preflight.ReachProblems(ctx, changeOf(g.first())), nil
}

// EstimateDowntime returns the expected downtime of an App, or of the services of a stack. It changes nothing.
func (e *Engine) EstimateDowntime(ctx context.Context, apps ...Planned) (preflight.Estimate, error) {
	g, err := e.plannedGroup(ctx, apps)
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
func (r *run) preflight(ctx context.Context) error {
	problems, err := r.problems(ctx)
	if err != nil {
		return r.unchangedFailure(nil, "check the server", err)
	}
	var all []error
	if len(r.group.names) > 1 && r.plan.Has(plan.Create, plan.Replace) && !r.plan.Joint && !r.want.StartsFirst() {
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
	return r.unchangedFailure(kind, "start the rollout", errors.Join(all...))
}

// problems returns all problems that would stop the run, and notices for the user.
func (r *run) problems(ctx context.Context) ([]inventory.Problem, error) {
	if len(r.seen.RestoredMembers()) > 0 { // names and volumes are about to change; the apply checks again when it has ended the return
		return plannedAppOf(r).InterruptedReturn(), nil
	}

	all, err := preflight.Check(ctx, changeOf(r))
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(p inventory.Problem) bool { // the rollout creates such an upstream first, and closes all ports first
		return r.group.hasApp(p.Upstream) || (r.plan.Joint && r.group.hasApp(p.Holder))
	})
	undecided, err := preflight.UndecidedUpstreamProblems(ctx, changeOf(r))
	if err != nil {
		return nil, err
	}
	unrestored, err := preflight.UnrestoredProblems(ctx, changeOf(r))
	if err != nil {
		return nil, err
	}
	all = slices.Concat(all, undecided, r.unheldClientProblems(), unrestored)
	ofData, err := r.pointStore().Check(ctx, plannedAppOf(r))
	if all = append(all, ofData...); err != nil || r.members == nil {
		return all, err
	}
	ofVolumes, err := r.members.VolumeProblems(ctx)
	return slices.Concat(all, ofVolumes, r.members.SkewProblems(ctx)), err
}

// waitForUpstreams waits until the upstreams are healthy, because new instances would fail without them. Proxies don't wait: a single
// broken backend must not block their updates.
func (r *run) waitForUpstreams(ctx context.Context) error {
	limit := r.want.Rollout.HealthyDeadline
	deadline := r.Clock.Now().Add(limit)
	for _, name := range r.want.App.Named() {
		if !preflight.ConnectsByName(r.kind, r.want.App, r.plan) || r.group.hasApp(name) { // an App of the group goes forward first
			continue
		}
		if r.group.joint.Point.Has(name) { // it may be broken by data that the rollout restores
			continue
		}
		r.log(ctx, "wait until upstream "+name+" is healthy", app.StepLogFields())
		switch err := preflight.AwaitUpstream(ctx, changeOf(r), name, deadline); {
		case err != nil && ctx.Err() != nil:
			return r.unchangedFailure(nil, "start the rollout", err)
		case err != nil:
			f := r.unchangedFailure(ErrUpstream, "start the rollout",
				fmt.Errorf("upstream App %q did not become healthy within %s: %w", name, retry.Text(limit), err))
			f.Advice = fmt.Sprintf("Fix App %q and apply again.", name)
			return f
		}
	}
	return nil
}

func changeOf(r *run) preflight.PlannedChange {
	return preflight.PlannedChange{
		Kind: r.kind, Want: r.want, Plan: r.plan, Seen: r.seen, Site: r.site,
		Incus: r.Incus, Reader: r.reader(), Upstreams: r.engine.newUpstreams(), Volumes: r.volumes, Remotes: r.engine.Remotes,
	}
}
