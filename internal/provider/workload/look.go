package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
)

// look queries the server for problems that would fail the apply. Missing objects are only warnings, because the same apply may create them.
func (p *Planning) look(ctx context.Context) diag.Diagnostics {
	diags := append(p.kind.Look(ctx, p), p.warnOfIdleRestorePoint()...)
	if diags.HasError() || p.Plan == nil {
		return diags
	}
	name := p.Draft.Want.App.Name
	problems, err := p.findProblems(ctx, name)
	if err != nil {
		diags.Append(p.Connection.Diagnose(ctx, fmt.Sprintf("check the plan of %s %q on the server", p.noun, name), err))
		return diags
	}
	var missing []string
	for _, problem := range problems {
		text := fmt.Sprintf("%s %q: %s", p.Noun, name, outcome.Cause(problem.Err))
		switch {
		case problem.Upstream != "" && p.Connection.Claims.Heard(problem.Upstream):
			// The upstream is in the same configuration and will be created first.
		case problem.Holder != "" && p.Connection.Claims.Heard(problem.Holder):
			diags.AddWarning("Address is still in use", fmt.Sprintf("%s If the same apply removes the address from App %q, ignore this warning. If that apply fails because the address is not free yet, apply again.", text, problem.Holder))
		case problem.Notice != "":
			diags.AddWarning(problem.Notice, text)
		case problem.Missing:
			missing = append(missing, sentence.Of(problem.Err))
		case errors.Is(problem.Err, inventory.ErrExists) && p.Draft.Want.FixedName:
			diags.AddAttributeError(path.Root("name"), "Name in use", text+" To manage the existing instance with this resource, import it.")
		case errors.Is(problem.Err, inventory.ErrExists):
			diags.AddAttributeError(path.Root("name"), "Name in use", text)
		default:
			diags.AddError(outcome.Refused, text)
		}
	}
	if p.New() {
		diags.Append(outcome.Warnings(p.Noun, p.Plan.App, p.Plan.Warnings())...)
		if len(p.Plan.Tasks) > 0 && !slices.ContainsFunc(p.Plan.Tasks, func(t plan.Task) bool { return t.Action != plan.Skip }) {
			diags.AddError(outcome.Refused, fmt.Sprintf("%s %q: all of its nodes are offline or evacuated. Bring a node back or choose other nodes.", p.Noun, name))
		}
	}
	if len(missing) > 0 {
		diags.AddWarning("Missing on the server", fmt.Sprintf("%s %q: %s\n\nCreate the missing objects before the apply. If the same configuration creates them, add them to depends_on of the %s.", p.Noun, name, strings.Join(missing, " "), p.noun))
	}
	return diags
}

func (p *Planning) findProblems(ctx context.Context, name string) ([]inventory.Problem, error) {
	now, err := p.Connection.Reader.Observe(ctx, name, p.seen)
	if err != nil {
		return nil, err
	}
	if p.New() {
		// Plan again: the first plan had no information about the nodes.
		p.decide(inventory.App{Name: name, Nodes: now.Nodes})
	}
	want := p.Draft.Want
	want.Others.Versions, want.Others.Uses = p.Connection.Claims.PlannedVersions(), p.Connection.Claims.PlannedUpstreams()
	if !p.Draft.Known("endpoint") {
		want.Endpoint = nil
	}
	return p.Connection.Reader.Preflight(ctx, want, now, *p.Plan)
}

// estimate returns the expected downtime. It returns nil if there is none, or after an error, which look then reports.
func (p *Planning) estimate(ctx context.Context) *preflight.Estimate {
	if p.Plan.Downtime == "" || !p.Connection.Known() {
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
