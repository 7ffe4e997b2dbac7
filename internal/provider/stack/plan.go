package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// ModifyPlan implements resource.ResourceWithModifyPlan.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if req.Plan.Raw.IsNull() {
		return // a deletion
	}
	var (
		config, next model
		state        *model
		known        memory
	)
	resp.Diagnostics.Append(req.Config.Get(ctx, &config)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	if !req.State.Raw.IsNull() {
		var diags diag.Diagnostics
		state = &model{}
		known, diags = recall(ctx, req.Private)
		resp.Diagnostics.Append(slices.Concat(diags, req.State.Get(ctx, state), r.connection.CheckProject(noun, state.ID.ValueString()))...)
		defer func() { resp.Diagnostics = outcome.ExplainRemoval(resp.Diagnostics) }()
	}
	d := readArguments(ctx, &config)
	if resp.Diagnostics.Append(d.Diagnostics()...); resp.Diagnostics.HasError() {
		return
	}
	replaced := state != nil && (!config.Name.Equal(state.Name) || !config.Uplink.Equal(state.Uplink)) // Terraform then plans again, without a state
	if replaced && !config.Name.IsUnknown() && !config.Name.Equal(state.Name) {
		resp.Diagnostics.AddWarning("The renamed stack starts without data", fmt.Sprintf("Stack %s gets new, empty volumes. Those of stack %s are kept. "+
			"To keep using them, keep the name.", config.Name, state.Name))
	}
	if d.known(ctx) && !replaced {
		n := network.Network{Owner: d.input.Name, Uplink: config.Uplink.ValueString()}
		if r.connection.Known() {
			n = r.network(&config)
		}
		if resp.Diagnostics.Append(d.load(ctx, n)...); resp.Diagnostics.HasError() {
			return
		}
	}
	if d.project == nil || !r.connection.Known() {
		next.leaveUnknown(state == nil || replaced)
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		return
	}
	c := newChange(d, state, known)
	c.fill(&next)
	if state != nil {
		next.RolloutPlan = state.RolloutPlan
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
	if shown, changes := c.rolloutPlan(); changes || !resp.Plan.Raw.Equal(req.State.Raw) {
		// Any apply may prune restore points, or keep the data of a killed apply as one.
		next.RolloutPlan, next.RestorePoints = shown, types.ListUnknown(types.StringType)
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		c.warnings = append(c.warnings, c.notices()...)
		resp.Diagnostics.Append(r.look(ctx, c)...)
	}
	resp.Diagnostics.Append(outcome.Warnings(noun, d.input.Name, c.warnings)...)
}

func (m *model) leaveUnknown(fresh bool) {
	if fresh {
		m.ID, m.Network = types.StringUnknown(), types.StringUnknown()
	}
	m.Digest, m.NetworkStatus, m.Services = types.StringUnknown(), types.StringUnknown(), types.MapUnknown(serviceType)
	m.Endpoints, m.RestorePoints, m.RolloutPlan = types.ListUnknown(types.StringType), types.ListUnknown(types.StringType), types.ObjectUnknown(planType)
}

// refusal returns the diagnostic for an error of live.read.
func (r *Resource) refusal(ctx context.Context, name string, err error) diag.Diagnostic {
	text := fmt.Sprintf("Stack %q: %s\n\nNothing was changed.", name, outcome.Cause(err))
	switch {
	case errors.Is(err, inventory.ErrExists):
		return diag.NewErrorDiagnostic("Name in use", text)
	case errors.Is(err, inventory.ErrRefused):
		return diag.NewErrorDiagnostic(outcome.Refused, text)
	}
	return r.connection.Diagnose(ctx, fmt.Sprintf("check stack %q on the server", name), err)
}

const unreadAdvice = "A stack needs it to find the image's volumes and health check. Check the name, and `image_remotes` of the provider."

// covered has the titles of the engine's notices that don't apply to a stack, or that the stack gives once for all services.
var covered = []string{
	"Image without a version", "Upstream data is not rolled back", "Image not found in the registry", "Image configuration not available",
	"No health check", "Data is not on a volume", "Volumes kept",
}

// look queries the server for problems that would fail the apply.
func (r *Resource) look(ctx context.Context, c *change) (diags diag.Diagnostics) {
	name := c.input.Name
	l := &live{change: c, connection: r.connection, engine: r.connection.Reader}
	err := l.read(ctx)
	if c.state == nil && errors.Is(err, inventory.ErrExists) { // the same apply may destroy it first
		c.warn("Name in use", "%s", outcome.Cause(err))
		return nil
	}
	if err != nil {
		return diag.Diagnostics{r.refusal(ctx, name, err)}
	}
	for _, err := range l.unread {
		c.warn("Update will fail", "%s %s", outcome.Cause(err), unreadAdvice)
	}
	if err := l.warnOfEffects(ctx); err != nil {
		return diag.Diagnostics{r.refusal(ctx, name, err)}
	}
	l.warnOfConflicts(ctx)
	for _, gate := range l.gates {
		c.warn("Health checks", "%s", gate)
	}
	for _, want := range l.stack.Services {
		problems, err := l.problems(ctx, want)
		if err != nil {
			return append(diags, r.refusal(ctx, name, err))
		}
		for _, p := range problems {
			text := fmt.Sprintf("%s: %s", want.App.Name, outcome.Cause(p.Err))
			switch {
			case slices.Contains(covered, p.Notice):
			case len(l.stack.Former) == 0 && strings.Contains(text, "NAT needs a network"): // the stack brings its own
			case p.Notice != "":
				c.warn(p.Notice, "%s", text)
			case p.Missing:
				c.warn("Missing on the server", "%s Create it before the apply, or add it to depends_on of the stack.", text)
			default:
				diags.AddError(outcome.Refused, fmt.Sprintf("Stack %q: %s", name, text))
			}
		}
	}
	return diags
}

// warnOfEffects names the downtime, and the restore points that the apply deletes.
func (l *live) warnOfEffects(ctx context.Context) error {
	if l.state == nil && len(l.volumes) == 0 {
		return nil
	}
	var services []rollout.Planned
	for _, want := range l.stack.Services {
		want = l.checkable(want)
		p, err := plan.Of(kind, want, l.seenOf(want))
		if err != nil {
			return err
		}
		services = append(services, rollout.Planned{Want: want, Seen: l.seenOf(want), Plan: p})
	}
	pruned, err := l.engine.Pruned(ctx, services...)
	for _, p := range pruned {
		l.warn(p.Notice, "%s", outcome.Cause(p.Err))
	}
	if err != nil || !l.stops() {
		return err
	}
	estimate, err := l.engine.EstimateDowntime(ctx, services...)
	early := ""
	if slices.ContainsFunc(l.stack.Services, func(want plan.Request) bool { return want.Endpoint != nil }) {
		early = "\n\n" + outcome.EarlyWrites
	}
	if err == nil {
		l.warn(fmt.Sprintf("Stack %q will be down for %s", l.input.Name, estimate.About()), "the update stops all services, takes a restore point, "+
			"and starts them again. If a service fails its health check, all versions and the volumes of the stack are restored.\n\n%s%s", estimate, early)
	}
	return err
}

func (l *live) seenOf(want plan.Request) inventory.App {
	if now := l.now[want.App.Name]; now != nil {
		return now.seen
	}
	return inventory.App{Name: want.App.Name}
}

// checkable returns a request without the stack's network if that doesn't exist yet. The engine would otherwise check nothing else.
func (l *live) checkable(want plan.Request) plan.Request {
	if len(l.stack.Former) == 0 {
		want.App.Network, want.Endpoint = "", nil
		delete(want.App.Devices, "eth0")
	}
	return want
}

// problems runs the engine's checks for one service.
func (l *live) problems(ctx context.Context, want plan.Request) ([]inventory.Problem, error) {
	seen, err := l.engine.Observe(ctx, want.App.Name, inventory.App{})
	if err != nil {
		return nil, err
	}
	want = l.checkable(want)
	if len(l.unread) > 0 {
		want.App.Container.Args = nil // they need the image, and look has warned about that
	}
	want.App.Upstreams = nil // they are all in the stack
	p, err := plan.Of(kind, want, seen)
	if err != nil {
		return nil, err
	}
	all, err := l.engine.Preflight(ctx, want, seen, p)
	return slices.DeleteFunc(all, func(problem inventory.Problem) bool { // a port can move to a new instance, because all ports close first
		return l.now[problem.Holder] != nil && p.Has(plan.Create, plan.Replace)
	}), err
}
