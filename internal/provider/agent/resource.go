// Package agent implements the Terraform lifecycle that homelabops_backup, homelabops_monitor and homelabops_docker_socket share. Each of these
// resources installs agents: auxiliary instances that keep working on the server between applies.
package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Model is implemented by a pointer to M, the struct with the Terraform attributes of one kind of agent. Apply and Refresh set the computed
// attributes that are specific to that kind.
type Model[M any] interface {
	*M
	// Shared returns the attributes that all kinds have in common.
	Shared() *Common
	// Validate checks the arguments without contacting the server.
	Validate() diag.Diagnostics
	// CheckServer looks for problems on the server that would make Apply fail.
	CheckServer(ctx context.Context, e *rollout.Engine) error
	// Apply installs or updates the agents. prior is the previous state, or nil in a creation.
	Apply(ctx context.Context, e *rollout.Engine, prior *M) (app.Warnings, error)
	Refresh(ctx context.Context, e *rollout.Engine) (app.Warnings, error)
	Destroy(ctx context.Context, e *rollout.Engine) error
}

// Resource implements an agent resource, except for Schema and ModifyPlan, which the embedding type provides. Import is not needed, because a
// creation adopts existing agents with the same name.
type Resource[M any, P Model[M]] struct{ workload.Base }

func (r *Resource[M, P]) kind() string { return strings.ToLower(r.Noun) }

// Metadata implements resource.Resource.
func (r *Resource[M, P]) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + strings.ReplaceAll(r.kind(), " ", "_")
}

// ValidateConfig implements resource.ResourceWithValidateConfig.
func (r *Resource[M, P]) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	config := P(new(M))
	resp.Diagnostics.Append(req.Config.Get(ctx, config)...)
	if !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(config.Validate()...)
	}
}

// PlanOnServer checks the planned agent against the server. It also sets the id, so that stacks and Apps that refer to it can be planned without
// unknown values. It does nothing if the name or the provider's configuration is unknown.
func (r *Resource[M, P]) PlanOnServer(ctx context.Context, next P) (diags diag.Diagnostics) {
	name := next.Shared().Name.ValueString()
	if !r.Connection.Known() || name == "" {
		return nil
	}

	next.Shared().ID = r.idOf(name)
	switch err := next.CheckServer(ctx, r.Connection.Reader); {
	case errors.Is(err, inventory.ErrRefused), errors.Is(err, inventory.ErrOffline):
		diags.Append(outcome.Refusal("%s %q: %s", r.Noun, name, outcome.Cause(err)))
	case err != nil:
		diags.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check %s %q on the server", r.kind(), name), err))
	}
	return diags
}

func (r *Resource[M, P]) idOf(name string) types.String {
	return types.StringValue(r.Connection.Project + "/" + name)
}

// Create implements resource.Resource.
func (r *Resource[M, P]) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	resp.Diagnostics.Append(r.apply(ctx, workload.ConfigToApply(req.Config, req.Plan), nil, &resp.State, resp.Identity)...)
	r.RecordCreated(resp.State)
}

// Update implements resource.Resource. If it fails, the state keeps the old arguments.
func (r *Resource[M, P]) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	prior := new(M)
	resp.Diagnostics.Append(req.State.Get(ctx, prior)...)
	if !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(r.apply(ctx, workload.ConfigToApply(req.Config, req.Plan), prior, &resp.State, resp.Identity)...)
	}
}

// apply implements Create and Update, and writes state and id only if it succeeds. prior is nil in a creation.
func (r *Resource[M, P]) apply(ctx context.Context, config tfsdk.Config, prior *M, state *tfsdk.State, id *tfsdk.ResourceIdentity) diag.Diagnostics {
	verb := "update"
	if prior == nil {
		verb = "create"
	}
	next := P(new(M))
	decodeDiags := config.Get(ctx, next)
	common := next.Shared()

	timeoutCtx, stop, diags := r.Begin(ctx, verb, types.StringNull(), common.timeouts()) // null: no id to check against the provider's project
	defer stop()
	diags = slices.Concat(diags, decodeDiags, next.Validate())
	if diags.HasError() {
		return diags
	}

	// Before an error message quotes the output of an instance, package mask calls this callback to look up the secrets to hide, and omits the output if
	// it returns false. An agent redacts its own output, so the callback has nothing to look up, and always allows the quote.
	mask.Of(ctx).LearnWith(func(context.Context, string) bool { return true })
	warnings, err := next.Apply(timeoutCtx, r.Connection.Engine, prior)
	diags.Append(r.DiagnoseResult(ctx, common.Name.ValueString(), warnings, err)...)
	if err != nil {
		return diags
	}

	common.ID = r.idOf(common.Name.ValueString())
	common.Status = types.StringValue(install.Running)
	return slices.Concat(diags, state.Set(ctx, next), identity.Set(ctx, id, r.Connection.Project, common.Name))
}

// Read implements resource.Resource. The resource stays in the state even if its instances are gone, so that the next apply or destroy can remove
// the client certificates with which the agents have called the Incus API.
func (r *Resource[M, P]) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	state := P(new(M))
	resp.Diagnostics.Append(req.State.Get(ctx, state)...)
	common := state.Shared()
	if resp.Diagnostics.HasError() || !r.BeginRefresh(ctx, common.ID, common.Name, resp) {
		return
	}

	ctx, stop, diags := r.Begin(ctx, "read", common.ID, common.timeouts())
	defer stop()
	resp.Diagnostics.Append(diags...)
	if diags.HasError() {
		return
	}

	warnings, err := state.Refresh(ctx, r.Connection.Reader)
	if err != nil {
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("refresh %s %s", r.kind(), common.Name), err))
		return
	}
	resp.Diagnostics.Append(outcome.Warnings(r.Noun, common.Name.ValueString(), warnings)...)
	resp.Diagnostics.Append(resp.State.Set(ctx, state)...)
}

// Delete implements resource.Resource.
func (r *Resource[M, P]) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	state := P(new(M))
	resp.Diagnostics.Append(req.State.Get(ctx, state)...)
	if workload.SuccessionIn(ctx, req.Private).KeepsNameAndRepo(req.State.Raw) {
		return // Terraform is replacing the resource, and the new one takes over the agents
	}

	common := state.Shared()
	timeoutCtx, stop, diags := r.Begin(ctx, "delete", common.ID, common.timeouts())
	defer stop()
	resp.Diagnostics.Append(diags...)
	if !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(r.DiagnoseResult(ctx, common.Name.ValueString(), nil, state.Destroy(timeoutCtx, r.Connection.Engine))...)
	}
}
