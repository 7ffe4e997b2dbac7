// Package backup implements the resource homelabops_backup and the data source homelabops_backups. The resource installs agents, which are instances
// that back up workloads to a restic repository on a schedule. There is one agent on each node.
package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// Resource implements homelabops_backup. Creating it adopts existing agents that have the same name and repository.
type Resource struct{ agent.Resource[model, *model] }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
)

// NewResource returns the homelabops_backup resource.
func NewResource() resource.Resource {
	return &Resource{agent.Resource[model, *model]{Base: workload.NewBase("Backup", "backup")}}
}

// ModifyPlan implements resource.ResourceWithModifyPlan. Besides changes to the arguments, it plans the repair of an agent that is stopped, missing
// or outdated.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if r.PlanName(ctx, req, resp); resp.Diagnostics.HasError() { // rejects a plan that destroys a name that another resource uses
		return
	}
	if req.Plan.Raw.IsNull() {
		return // a deletion
	}

	resp.Diagnostics.Append(r.compareSecrets(ctx, req)...)
	resp.Diagnostics.Append(r.WarnOfRisks(req)...)

	// The framework makes the status unknown if any argument changes. A known status therefore means that no argument changes.
	var next model
	if resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...); resp.Diagnostics.HasError() || next.Status.ValueString() == install.Running {
		return // nothing to do
	}

	onlyRepairs := !next.Status.IsUnknown() // no argument changes, but the agent is not running as it should
	next.Status = types.StringValue(install.Running)
	next.Instances = types.ListUnknown(types.StringType)
	// Leave the status unknown for a repair, because Update lets a repair fail. Do the same while an argument is unknown: it may turn out to be
	// unchanged, which leaves a repair or nothing at all.
	if onlyRepairs || !req.Config.Raw.IsFullyKnown() {
		next.Status = types.StringUnknown()
	}
	if onlyRepairs { // report errors as warnings, so that they don't block other resources
		defer func() { resp.Diagnostics = workload.PostponeErrors(resp.Diagnostics) }()
	}
	resp.Diagnostics.Append(r.PlanOnServer(ctx, &next)...)
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
}

// Update implements resource.Resource. If the update only repairs the agent, a failure is reported as a warning, because after an error Terraform
// would skip all stacks and Apps that refer to the backup.
func (r *Resource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	var next, state model
	if resp.Diagnostics.Append(slices.Concat(req.Plan.Get(ctx, &next), req.State.Get(ctx, &state))...); resp.Diagnostics.HasError() {
		return
	}

	r.Resource.Update(ctx, req, resp)
	diags := resp.Diagnostics
	// Terraform calls ModifyPlan again during the apply, when all arguments are known. That call leaves the status unknown only for a repair.
	onlyRepairs := next.Status.IsUnknown()
	if !onlyRepairs || !diags.HasError() || ctx.Err() != nil {
		return
	}

	resp.Diagnostics = diags.Warnings()
	for _, failure := range diags.Errors() {
		resp.Diagnostics.AddWarning("Agent was not repaired", fmt.Sprintf("The agent is still %s. The next apply tries again.\n\n%s",
			state.Status.ValueString(), failure.Detail()))
	}
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.ProjectOr(state.ID.ValueString()), state.Name)...)
}

// installer returns the install.Backup that manages the agents described by m. It ignores invalid arguments, which Validate reports.
func (m *model) installer(e *rollout.Engine) install.Backup {
	b := readArguments(m).Backup
	b.Engine = e
	return b
}

// Validate implements agent.Model.
func (m *model) Validate() diag.Diagnostics { return readArguments(m).Diagnostics() }

// CheckServer implements agent.Model.
func (m *model) CheckServer(ctx context.Context, e *rollout.Engine) error {
	return m.installer(e).Check(ctx)
}

// Apply implements agent.Model.
func (m *model) Apply(ctx context.Context, e *rollout.Engine, prior *model) (app.Warnings, error) {
	isNew := prior == nil
	instances, warnings, err := m.installer(e).Apply(ctx, isNew)
	m.Instances = outcome.Texts(slices.Sorted(slices.Values(instances)))
	m.Secrets = types.MapNull(types.StringType) // m becomes the state, which must not contain write-only values
	return warnings, err
}

// Refresh implements agent.Model.
func (m *model) Refresh(ctx context.Context, e *rollout.Engine) (app.Warnings, error) {
	states, warnings, err := m.installer(e).Read(ctx)
	m.Instances = m.RecordStates(states)
	return warnings, err
}

// Destroy implements agent.Model.
func (m *model) Destroy(ctx context.Context, e *rollout.Engine) error {
	return m.installer(e).Destroy(ctx)
}
