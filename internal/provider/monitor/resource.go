// Package monitor implements the resource homelabops_monitor. It installs an agent, a helper instance that watches the project's workloads between
// applies and sends alerts.
package monitor

import (
	"cmp"
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// Resource implements homelabops_monitor.
type Resource struct{ agent.Resource[model, *model] }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
)

// NewResource returns the homelabops_monitor resource.
func NewResource() resource.Resource {
	return &Resource{agent.Resource[model, *model]{Base: workload.NewBase("Monitor", "monitor")}}
}

// ModifyPlan implements resource.ResourceWithModifyPlan. Besides changes to the arguments, it plans the repair of a monitor that is stopped, missing
// or outdated. It plans no repair while the monitor's node is offline.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if r.PlanName(ctx, req, resp); resp.Diagnostics.HasError() {
		return
	}
	if req.Plan.Raw.IsNull() {
		return // a deletion
	}
	resp.Diagnostics.Append(r.WarnOfRisks(req)...)

	var next model
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	status := next.Status.ValueString() // empty if any argument changes, because the framework then makes the status unknown
	if resp.Diagnostics.HasError() || status == install.Running || status == install.Unreachable {
		return
	}

	next.Status = types.StringUnknown()
	if m := next.installer(nil); r.Connection.Known() && m.Name != "" {
		next.Instance = types.StringValue(m.Instance())
	}
	diags := r.PlanOnServer(ctx, &next)
	if onlyRepairs := status != ""; onlyRepairs { // report errors as warnings, so that they don't block other resources
		diags = workload.PostponeErrors(diags)
	}
	resp.Diagnostics.Append(diags...)
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
}

// installer returns the install.Monitor that manages the agent described by m.
func (m *model) installer(e *rollout.Engine) install.Monitor {
	monitor, _ := readArguments(m) // Validate reports the problems
	monitor.Engine = e
	return monitor
}

// Validate implements agent.Model.
func (m *model) Validate() diag.Diagnostics {
	_, diags := readArguments(m)
	return diags
}

// CheckServer implements agent.Model.
func (m *model) CheckServer(ctx context.Context, e *rollout.Engine) error {
	return m.installer(e).Check(ctx)
}

// Apply implements agent.Model.
func (m *model) Apply(ctx context.Context, e *rollout.Engine, prior *model) (app.Warnings, error) {
	monitor := m.installer(e)
	monitor.NewURLs = m.changedURLArguments(*cmp.Or(prior, &model{}))
	m.Instance = types.StringValue(monitor.Instance())
	return monitor.Apply(ctx)
}

// Refresh implements agent.Model.
func (m *model) Refresh(ctx context.Context, e *rollout.Engine) (app.Warnings, error) {
	state, warnings, err := m.installer(e).Read(ctx)
	m.Status = types.StringValue(state)
	return warnings, err
}

// Destroy implements agent.Model.
func (m *model) Destroy(ctx context.Context, e *rollout.Engine) error {
	return m.installer(e).Destroy(ctx)
}
