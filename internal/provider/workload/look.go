package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/diagnose"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// look queries the server for problems that would fail the apply. Missing objects are only warnings, because the same apply may create them.
func (p *Planning) look(ctx context.Context) diag.Diagnostics {
	diags := append(p.kind.CheckOnServer(ctx, p), p.warnOfIneffectiveRestorePoint()...)
	if diags.HasError() || p.Plan == nil {
		return diags
	}
	name := p.Draft.Want.App.Name
	problems, err := p.findProblems(ctx, name)
	if err != nil {
		diags.Append(p.Connection.Diagnose(ctx, fmt.Sprintf("check the plan of %s %q on the server", p.noun, name), err))
		return diags
	}
	for n, problem := range problems {
		if errors.Is(problem.Err, inventory.ErrExists) && p.Draft.Want.FixedName {
			problems[n].Err = fmt.Errorf("%w. To manage the existing instance with this resource, import it", problem.Err)
		}
	}
	warnings, errs := p.DiagnoseProblems(name, problems)
	p.Warnings = append(p.Warnings, warnings...)
	diags.Append(errs...)
	if p.IsNew() {
		diags.Append(outcome.Warnings(p.Noun, p.Plan.App, p.Plan.Warnings())...)
		if len(p.Plan.Tasks) > 0 && !slices.ContainsFunc(p.Plan.Tasks, func(t plan.Task) bool { return t.Action != plan.Skip }) {
			diags.Append(outcome.Refusal("%s %q: all of its nodes are offline or evacuated. Bring a node back or choose other nodes.", p.Noun, name))
		}
	}
	return diags
}

func (p *Planning) findProblems(ctx context.Context, name string) ([]inventory.Problem, error) {
	now, err := p.Connection.Reader.Observe(ctx, name, p.seen)
	if err != nil {
		return nil, err
	}
	reader := p.Connection.Reader
	if p.IsNew() {
		before := predecessorOf(now)
		if what := replacementBlocker(p.Draft.Want, before); what != "" {
			return []inventory.Problem{RefuseReplacement(what)}, nil
		}
		reader, err = p.withKeptImages(ctx, now, before)
		if err != nil {
			return nil, err
		}

		// Plan again: the first plan had no information about the nodes.
		p.decide(inventory.App{Name: name, Nodes: now.Nodes})
	}
	want := p.Draft.Want
	want.Others.Versions, want.Others.Uses = p.Connection.Claims.PlannedVersions(), p.Connection.Claims.PlannedUpstreams()
	want.Others.Placed = p.Connection.Claims.PlannedPlacements()
	want.Others.Networks = p.Connection.Names.Wanted("network")
	want.Prior.Replaced = p.WasReplaced(name)
	if !p.Draft.Known("endpoint") {
		want.Endpoint = nil
	}
	planned := rollout.Planned{Want: want, Seen: now, Plan: *p.Plan}
	all, err := reader.Preflight(ctx, planned)
	if err != nil {
		return nil, err
	}
	q := p.backup.BackupGoal(p.State.Shared().Protection)
	q.App = &want
	more, err := operation.Check(ctx, reader, q, []rollout.Planned{planned})
	return append(all, more...), err
}

// notePlacement tells the Apps that are planned later where this one will run.
func (p *Planning) notePlacement() {
	if !p.Connection.Known() || !p.Draft.Known("name") {
		return
	}
	var want *plan.DesiredState
	if p.Draft.Known("network", "devices", "profiles", "ports", "replicas", "nodes", "node", "cluster_group", "deployment_mode") {
		want = &p.Draft.Want.DesiredState
	}
	p.Connection.Claims.PlanPlacement(p.Draft.Want.App.Name, want)
}

// unreached is the part of look that a plan without changes has too. Errors are left to the refresh.
func (p *Planning) unreached(ctx context.Context) app.Warnings {
	want := p.Draft.Want
	if !p.Connection.Known() || p.Plan == nil || p.Mode() != fleet.Cluster || !preflight.ConnectsToOthers(want.App, *p.Plan) {
		return nil
	}
	now, err := p.Connection.Reader.Observe(ctx, want.App.Name, p.seen)
	if err != nil {
		return nil
	}

	want.Others.Placed = p.Connection.Claims.PlannedPlacements()
	notices, _ := p.Connection.Reader.UnreachableWarnings(ctx, rollout.Planned{Want: want, Seen: now, Plan: *p.Plan})
	warnings, _ := p.DiagnoseProblems(want.App.Name, notices)
	return warnings
}

// estimate returns the expected downtime. It returns nil if there is none, or after an error, which look then reports.
func (p *Planning) estimate(ctx context.Context) *preflight.Estimate {
	if p.Plan.Downtime == "" || p.Plan.ReplacesCluster() || !p.Connection.Known() { // a new cluster is healthy before the old one stops
		return nil
	}
	now, err := p.Connection.Reader.Observe(ctx, p.Draft.Want.App.Name, p.seen)
	if err != nil {
		return nil
	}
	estimate, err := p.Connection.Reader.EstimateDowntime(ctx, rollout.Planned{Want: p.Draft.Want, Seen: now, Plan: *p.Plan})
	if err != nil {
		return nil
	}
	return &estimate
}

// audit returns the warnings about known weaknesses of the instances. It leaves them out if the plan changes the image, which may be the cure.
func (p *Planning) audit(ctx context.Context) diag.Diagnostics {
	want := p.Draft.Want
	if !p.Connection.Known() || p.Assumed || !want.HasImage(p.PriorDraft.Want.App.Image) {
		return nil
	}
	return outcome.Warnings(p.Noun, want.App.Name, diagnose.On(p.Connection.Reader).Audit(ctx, p.seen))
}

// troubles returns the warnings about instances that keep crashing or are unhealthy, and about their pools.
// It leaves out those that the plan changes. A start is no change: the refresh may have come between a crash and the next run.
func (p *Planning) troubles(ctx context.Context) diag.Diagnostics {
	if !p.Connection.Known() || p.Plan.ChangesInstances() || p.Assumed {
		return nil
	}
	want := p.Draft.Want
	all := diagnose.On(p.Connection.Reader).HealthWarnings(ctx, p.seen)
	if len(all) == 0 && p.Plan.Empty() && p.Connection.ChecksHealth {
		all = diagnose.On(p.Connection.Engine).WarnIfUnhealthy(ctx, p.Draft.Renderer, want.DesiredState)
	}
	return append(outcome.Warnings(p.Noun, want.App.Name, all), p.Connection.FullPools(ctx, p.seen)...)
}
