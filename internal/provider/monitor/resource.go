// Package monitor implements the resource homelabops_monitor.
package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Resource implements homelabops_monitor. It needs no import: a creation takes over the monitor that has its name.
type Resource struct{ workload.Base }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
)

// NewResource returns the homelabops_monitor resource.
func NewResource() resource.Resource { return &Resource{workload.NewBase("Monitor", "monitor")} }

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_monitor"
}

func (m *model) on(e *rollout.Engine) install.Monitor {
	read, _ := readArguments(m) // ValidateConfig and apply report the problems
	read.Engine = e
	return read
}

// ValidateConfig implements resource.ResourceWithValidateConfig.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	var config model
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); !resp.Diagnostics.HasError() {
		_, diags := readArguments(&config)
		resp.Diagnostics.Append(diags...)
	}
}

// ModifyPlan implements resource.ResourceWithModifyPlan. It plans the repair of a monitor that doesn't run as it should.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if r.PlanName(ctx, req, resp); resp.Diagnostics.HasError() {
		return
	}
	if req.Plan.Raw.IsNull() {
		return // a deletion
	}
	var next model
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	status := next.Status.ValueString() // the framework makes it unknown if an argument changes
	if resp.Diagnostics.HasError() || status == install.Running || status == install.Unreachable {
		return
	}

	next.Status = types.StringUnknown()
	if m := next.on(nil); r.Connection.Known() && m.Name != "" {
		next.ID = types.StringValue(r.Connection.Project + "/" + m.Name)
		next.Instance = types.StringValue(m.Instance())

		diags := r.check(ctx, next.on(r.Connection.Reader))
		if onlyRepairs := status != ""; onlyRepairs { // an error would block all other resources
			diags = workload.Postpone(diags)
		}
		resp.Diagnostics.Append(diags...)
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
}

func (r *Resource) check(ctx context.Context, m install.Monitor) (diags diag.Diagnostics) {
	switch err := m.Check(ctx); {
	case errors.Is(err, inventory.ErrRefused), errors.Is(err, inventory.ErrOffline):
		diags.Append(outcome.Refusal("Monitor %q: %s", m.Name, outcome.Cause(err)))
	case err != nil:
		diags.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check monitor %q on the server", m.Name), err))
	}
	return diags
}

// Create implements resource.Resource.
func (r *Resource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	resp.Diagnostics.Append(r.apply(ctx, "create", req.Plan, &resp.State, resp.Identity)...)
	r.NoteCreated(resp.State)
}

// Update implements resource.Resource. If it fails, state keeps the old arguments.
func (r *Resource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	resp.Diagnostics.Append(r.apply(ctx, "update", req.Plan, &resp.State, resp.Identity)...)
}

func (r *Resource) apply(ctx context.Context, verb string, planned tfsdk.Plan, state *tfsdk.State, id *tfsdk.ResourceIdentity) diag.Diagnostics {
	var prior, next model
	unread := planned.Get(ctx, &next)
	if !state.Raw.IsNull() {
		unread.Append(state.Get(ctx, &prior)...)
	}
	m, problems := readArguments(&next)
	m.NewURLs = next.newURLs(prior)

	bounded, stop, diags := r.Begin(ctx, verb, types.StringNull(), next.limits())
	defer stop()
	diags = slices.Concat(diags, unread, problems)
	if diags.HasError() {
		return diags
	}

	mask.Of(ctx).LearnWith(func(context.Context, string) bool { return true }) // a monitor prints no URL
	m.Engine = r.Connection.Engine
	warnings, err := m.Apply(bounded)
	diags.Append(r.Report(ctx, m.Name, warnings, err)...)
	if err != nil {
		return diags
	}

	next.ID = types.StringValue(r.Connection.Project + "/" + m.Name)
	next.Status = types.StringValue(install.Running)
	next.Instance = types.StringValue(m.Instance())
	return slices.Concat(diags, state.Set(ctx, &next), identity.Set(ctx, id, r.Connection.Project, next.Name))
}

// Read implements resource.Resource. A monitor without an instance stays in state, so that its next apply or destroy removes its certificate.
func (r *Resource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var m model
	if resp.Diagnostics.Append(req.State.Get(ctx, &m)...); resp.Diagnostics.HasError() || !r.Refreshes(ctx, m.ID, m.Name, resp) {
		return
	}
	ctx, stop, diags := r.Begin(ctx, "read", m.ID, m.limits())
	defer stop()
	if resp.Diagnostics.Append(diags...); diags.HasError() {
		return
	}

	state, warnings, err := m.on(r.Connection.Reader).Read(ctx)
	if err != nil {
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("refresh monitor %s", m.Name), err))
		return
	}
	m.Status = types.StringValue(state)
	resp.Diagnostics.Append(outcome.Warnings(r.Noun, m.Name.ValueString(), warnings)...)
	resp.Diagnostics.Append(resp.State.Set(ctx, &m)...)
}

// Delete implements resource.Resource.
func (r *Resource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	var m model
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	if workload.SuccessionIn(ctx, req.Private).TakesOver(req.State.Raw) {
		return
	}

	bounded, stop, diags := r.Begin(ctx, "delete", m.ID, m.limits())
	defer stop()
	if resp.Diagnostics.Append(diags...); !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(r.Report(ctx, m.Name.ValueString(), nil, m.on(r.Connection.Engine).Destroy(bounded))...)
	}
}
