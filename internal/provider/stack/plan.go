package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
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
		resp.Diagnostics.Append(slices.Concat(diags, req.State.Get(ctx, state), r.Connection.CheckProject(noun, state.ID.ValueString()))...)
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
		if r.Connection.Known() {
			n = r.network(&config)
		}
		if resp.Diagnostics.Append(d.load(ctx, n)...); resp.Diagnostics.HasError() {
			return
		}
	}
	if d.project == nil || !r.Connection.Known() {
		next.leaveUnknown(state == nil || replaced)
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		return
	}
	c := newChange(d, state, known)
	for _, s := range c.steps {
		if !s.removed() && known.Services[s.want.App.Name] == nil {
			r.Connection.Claims.See(s.want.App.Name) // Apps that use the new service don't report it as missing
		}
	}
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
		resp.Diagnostics.Append(c.tolerate(r.look(ctx, c))...)
	}
	resp.Diagnostics.Append(outcome.Warnings(noun, d.input.Name, c.warnings)...)
}

func (m *model) leaveUnknown(fresh bool) {
	if fresh {
		m.ID = types.StringUnknown()
	}
	m.Network = types.StringUnknown()
	m.Drill = types.StringNull()
	m.Sandbox = types.StringNull()
	if !m.Backup.IsNull() {
		m.Drill = types.StringUnknown()
	}
	m.Digest = types.StringUnknown()
	m.NetworkStatus = types.StringUnknown()
	m.Services = types.MapUnknown(serviceType)
	m.Endpoints = types.ListUnknown(types.StringType)
	m.RestorePoints = types.ListUnknown(types.StringType)
	m.RolloutPlan = types.ObjectUnknown(planType)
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
	return r.Connection.Diagnose(ctx, fmt.Sprintf("check stack %q on the server", name), err)
}

func unreadAdvice(errs ...error) string {
	if errors.Is(errors.Join(errs...), registry.ErrRateLimit) {
		return image.LimitAdvice
	}
	return "A stack needs it to find the image's volumes and health check. Check the name, and `image_remotes` of the provider."
}

// look queries the server for problems that would fail the apply.
func (r *Resource) look(ctx context.Context, c *change) (diags diag.Diagnostics) {
	name := c.input.Name
	l := &live{change: c, connection: r.Connection, engine: r.Connection.Reader}
	err := l.read(ctx)
	if c.state == nil && errors.Is(err, inventory.ErrExists) { // the same apply may destroy it first
		c.warn("Name in use", "%s", outcome.Cause(err))
		return nil
	}
	if err != nil {
		return diag.Diagnostics{r.refusal(ctx, name, err)}
	}
	for _, err := range l.unread {
		c.warn("Update will fail", "%s %s", outcome.Cause(err), unreadAdvice(err))
	}
	l.warnOfConflicts(ctx)
	var deadline time.Duration
	for _, want := range l.stack.Services {
		deadline = max(deadline, want.Rollout.HealthyDeadline)
	}
	c.warnings = append(c.warnings, c.limits().Warnings(c.state == nil, deadline)...)
	for _, gate := range l.gates {
		c.warn("Health checks", "%s", gate)
	}
	problems, err := l.problems(ctx)
	if err != nil {
		return diag.Diagnostics{r.refusal(ctx, name, err)}
	}
	warnings, diags := r.Judge(name, problems)
	for _, w := range warnings {
		c.warn(w.Title, "%s", w.Text)
	}
	return diags
}

// problems runs the engine's checks, and names the downtime.
func (l *live) problems(ctx context.Context) ([]inventory.Problem, error) {
	var services []rollout.Planned
	if err := l.checkBridges(ctx); err != nil {
		return nil, err
	}
	fresh := false
	for _, want := range l.stack.Services {
		seen, err := l.engine.Observe(ctx, want.App.Name, inventory.App{})
		if err != nil {
			return nil, err
		}
		if l.lacksBridge(want.App) { // without the stack's network, the engine would check nothing else
			want.App.Network = ""
			want.Endpoint = nil
			fresh = true
			delete(want.App.Devices, "eth0")
		}
		if len(l.unread) > 0 {
			want.App.Container.Args = nil // they need the image, and look has warned about that
		}
		p, err := plan.Of(kind, want, seen)
		if err != nil {
			return nil, err
		}
		services = append(services, rollout.Planned{Want: want, Seen: seen, Plan: p})
	}
	if err := l.warnOfDowntime(ctx, services); err != nil {
		return nil, err
	}
	for n := range services {
		services[n].Want.App.Upstreams = nil // they are all in the stack
	}
	all, err := l.engine.Preflight(ctx, services...)
	if err == nil {
		var more []inventory.Problem
		more, err = workload.CheckProtection(ctx, l.job(), services...)
		all = append(all, more...)
	}
	return slices.DeleteFunc(all, func(p inventory.Problem) bool { // the stack says these things itself, and brings its own network
		return p.OfImage || p.Notice == volume.Kept || (fresh && errors.Is(p.Err, publish.ErrNoNetwork))
	}), err
}

func (l *live) warnOfDowntime(ctx context.Context, services []rollout.Planned) error {
	if !l.stops() {
		return nil
	}
	estimate, err := l.engine.EstimateDowntime(ctx, services...)
	var stopped []string
	for _, s := range l.steps {
		if l.stopsService(s) && s.before != nil {
			stopped = append(stopped, s.name)
		}
	}
	switch names := strings.Join(stopped, ", "); {
	case err != nil:
	case l.alone:
		l.warn(fmt.Sprintf("A part of stack %q will be down for %s", l.input.Name, estimate.About()), "the update stops only %s, which can't touch "+
			"data. The other services keep running, and no restore point is taken. After a failure, the old instances start again.\n\n%s", names, estimate)
	default:
		l.warn(fmt.Sprintf("Stack %q will be down for %s", l.input.Name, estimate.About()), "the update stops all services (%s), takes a restore point, "+
			"and starts them again. If a service fails its health check, all versions and the volumes of the stack are restored.\n\n%s",
			names, estimate)
	}
	return err
}
