// Package backup implements the resource homelabops_backup, and the data source homelabops_backups.
package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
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

// Resource implements homelabops_backup. It needs no import: a creation takes over the agents that have its name and its repository.
type Resource struct{ workload.Base }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
)

// NewResource returns the homelabops_backup resource.
func NewResource() resource.Resource { return &Resource{workload.NewBase("Backup", "backup")} }

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_backup"
}

func (m *model) on(e *rollout.Engine) install.Backup {
	b := readArguments(m).Backup
	b.Engine = e
	return b
}

// ValidateConfig implements resource.ResourceWithValidateConfig.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	var config model
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(readArguments(&config).Diagnostics()...)
	}
}

// ModifyPlan implements resource.ResourceWithModifyPlan. The id is known, so that the plans of stacks and Apps are complete.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if r.PlanName(ctx, req, resp); resp.Diagnostics.HasError() {
		return
	}
	if req.Plan.Raw.IsNull() {
		return // a deletion
	}
	resp.Diagnostics.Append(r.compareSecrets(ctx, req)...)
	var next model
	if resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...); resp.Diagnostics.HasError() || next.Status.ValueString() == install.Running {
		return // the framework makes it unknown if an argument changes
	}
	repairs := !next.Status.IsUnknown() // no argument changes
	next.Status = types.StringValue(install.Running)
	next.Instances = types.ListUnknown(types.StringType)
	if repairs || !req.Config.Raw.IsFullyKnown() { // the apply may find that nothing changes
		next.Status = types.StringUnknown()
	}
	if repairs {
		defer func() { resp.Diagnostics = workload.Postpone(resp.Diagnostics) }()
	}
	if name := next.Name.ValueString(); r.Connection.Known() && name != "" {
		next.ID = types.StringValue(r.Connection.Project + "/" + name)
		switch err := next.on(r.Connection.Reader).Check(ctx); {
		case errors.Is(err, inventory.ErrRefused):
			resp.Diagnostics.Append(outcome.Refusal("Backup %q: %s", name, outcome.Cause(err)))
		case err != nil:
			resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check backup %q on the server", name), err))
		}
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
}

// Create implements resource.Resource.
func (r *Resource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	resp.Diagnostics.Append(r.apply(ctx, "create", workload.Applied(req.Config, req.Plan), &resp.State, resp.Identity)...)
	r.NoteCreated(resp.State)
}

// Update implements resource.Resource. If it fails, state keeps the old arguments.
// If only the agent needs a repair, a failure is a warning: Terraform would skip all stacks and Apps that refer to the backup.
func (r *Resource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	var next, state model
	if resp.Diagnostics.Append(slices.Concat(req.Plan.Get(ctx, &next), req.State.Get(ctx, &state))...); resp.Diagnostics.HasError() {
		return
	}
	diags := r.apply(ctx, "update", workload.Applied(req.Config, req.Plan), &resp.State, resp.Identity)
	if repairs := next.Status.IsUnknown(); !repairs || !diags.HasError() || ctx.Err() != nil {
		resp.Diagnostics.Append(diags...)
		return
	}
	resp.Diagnostics.Append(diags.Warnings()...)
	for _, failure := range diags.Errors() {
		resp.Diagnostics.AddWarning("Agent was not repaired", fmt.Sprintf("The agent is still %s. The next apply tries again.\n\n%s",
			state.Status.ValueString(), failure.Detail()))
	}
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.ProjectOr(state.ID.ValueString()), state.Name)...)
}

func (r *Resource) apply(ctx context.Context, verb string, written tfsdk.Config, state *tfsdk.State, id *tfsdk.ResourceIdentity) diag.Diagnostics {
	var m model
	unread := written.Get(ctx, &m)
	bounded, stop, diags := r.Begin(ctx, verb, types.StringNull(), m.limits())
	defer stop()
	if diags = slices.Concat(diags, unread, readArguments(&m).Diagnostics()); diags.HasError() {
		return diags
	}
	mask.Of(ctx).LearnWith(func(context.Context, string) bool { return true }) // an agent masks its own output
	b := m.on(r.Connection.Engine)
	instances, warnings, err := b.Apply(bounded, verb == "create")
	if diags.Append(r.Report(ctx, b.Settings.Name, warnings, err)...); err != nil {
		return diags
	}
	m.ID, m.Status = types.StringValue(r.Connection.Project+"/"+b.Settings.Name), types.StringValue(install.Running)
	m.Instances, m.Secrets = outcome.Texts(slices.Sorted(slices.Values(instances))), types.MapNull(types.StringType)
	return slices.Concat(diags, state.Set(ctx, &m), identity.Set(ctx, id, r.Connection.Project, m.Name))
}

// Read implements resource.Resource. A backup without agents stays in state, so that its next apply or destroy removes their certificates.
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
	states, warnings, err := m.on(r.Connection.Reader).Read(ctx)
	if err != nil {
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("refresh backup %s", m.Name), err))
		return
	}
	names := slices.Sorted(maps.Keys(states))
	m.Status, m.Instances = types.StringValue(install.Running), outcome.Texts(names)
	for _, name := range names {
		if states[name] != install.Running {
			m.Status = types.StringValue(states[name])
		}
	}
	resp.Diagnostics.Append(append(outcome.Warnings(r.Noun, m.Name.ValueString(), warnings), resp.State.Set(ctx, &m)...)...)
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
