// Package dockersocket implements the resource homelabops_docker_socket. It installs an agent, a helper instance on each node, that describes the
// project's workloads through the Docker API to services such as Traefik.
package dockersocket

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// Resource implements homelabops_docker_socket.
type Resource struct{ agent.Resource[model, *model] }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
)

// NewResource returns the homelabops_docker_socket resource.
func NewResource() resource.Resource {
	return &Resource{agent.Resource[model, *model]{Base: workload.NewBase("Docker socket", "Docker socket")}}
}

type model struct {
	agent.Common

	Instances types.List `tfsdk:"instances"`
}

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = schema.Schema{
		Version:             app.Format,
		MarkdownDescription: "Describes the stacks, Apps and instances of the project to services that read Docker's socket, such as Traefik.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{
				Required: true, PlanModifiers: []planmodifier.String{argument.ReplaceIfKnown("")},
				MarkdownDescription: fmt.Sprintf("Name, at most %d characters. Changing this forces a new resource.", agent.MaxName),
			},
			"image": schema.StringAttribute{
				Optional: true, Validators: workload.NotEmpty,
				MarkdownDescription: "Container image in which the agent runs. Any will do. Defaults to `" + install.DefaultImage + "`.",
			},
			"profiles": schema.ListAttribute{
				Optional: true, ElementType: types.StringType, MarkdownDescription: "Incus profiles of the agent. Defaults to `[\"default\"]`.",
			},
			"timeouts": workload.TimeoutsAttribute(ctx),

			"id":        schema.StringAttribute{Computed: true, MarkdownDescription: "`<project>/<name>`, for `docker_socket` of a stack."},
			"status":    schema.StringAttribute{Computed: true, MarkdownDescription: "`running`, or `stopped`, `missing` or `outdated` until the next apply."},
			"instances": schema.ListAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: "The agent on each node that is online."},
		},
	}
}

// ModifyPlan implements resource.ResourceWithModifyPlan. Besides changes to the arguments, it plans the repair of an agent that is stopped, missing
// or outdated.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	// PlanName rejects a plan that destroys a name that another resource uses. A null plan is a deletion, which needs nothing else.
	if r.PlanName(ctx, req, resp); resp.Diagnostics.HasError() || req.Plan.Raw.IsNull() {
		return
	}

	var next model
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	status := next.Status.ValueString() // empty if any argument changes, because the framework then makes the status unknown
	if resp.Diagnostics.HasError() || status == install.Running {
		return
	}

	next.Status = types.StringUnknown()
	next.Instances = types.ListUnknown(types.StringType)
	diags := r.PlanOnServer(ctx, &next)
	if onlyRepairs := status != ""; onlyRepairs { // report errors as warnings, so that they don't block other resources
		diags = workload.PostponeErrors(diags)
	}
	resp.Diagnostics.Append(diags...)
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
}

// readArguments validates the arguments and converts them to an install.DockerSocket. Unknown values are left out.
func (m *model) readArguments(e *rollout.Engine) (install.DockerSocket, diag.Diagnostics) {
	var r argument.Reader
	socket := install.DockerSocket{Engine: e, Name: m.ReadName(&r), App: m.ReadApp(&r)}
	return socket, r.Diagnostics()
}

// installer returns the install.DockerSocket that manages the agents described by m.
func (m *model) installer(e *rollout.Engine) install.DockerSocket {
	socket, _ := m.readArguments(e) // Validate reports the problems
	return socket
}

// Validate implements agent.Model.
func (m *model) Validate() diag.Diagnostics {
	_, diags := m.readArguments(nil)
	return diags
}

// CheckServer implements agent.Model.
func (m *model) CheckServer(ctx context.Context, e *rollout.Engine) error {
	return m.installer(e).Check(ctx)
}

// Apply implements agent.Model.
func (m *model) Apply(ctx context.Context, e *rollout.Engine, _ *model) (app.Warnings, error) {
	instances, warnings, err := m.installer(e).Apply(ctx)
	m.Instances = outcome.Texts(slices.Sorted(slices.Values(instances)))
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
