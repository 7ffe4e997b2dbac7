// Package stack implements homelabops_stack. Package compose turns the files into Apps, and the engine rolls them out as one group.
package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
)

const noun = "Stack"

// kind is the App type of all services; see compose.AppType.
var kind = generic.Stateful{}

// Resource implements homelabops_stack.
type Resource struct {
	connection *connection.Connection // nil until the provider is configured
}

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
	_ resource.ResourceWithImportState    = (*Resource)(nil)
	_ resource.ResourceWithIdentity       = (*Resource)(nil)
)

// NewResource returns the homelabops_stack resource.
func NewResource() resource.Resource { return &Resource{} }

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_stack"
}

// Configure implements resource.ResourceWithConfigure.
func (r *Resource) Configure(_ context.Context, req resource.ConfigureRequest, resp *resource.ConfigureResponse) {
	r.connection, resp.Diagnostics = connection.Of(req.ProviderData)
}

// IdentitySchema implements resource.ResourceWithIdentity.
func (r *Resource) IdentitySchema(_ context.Context, _ resource.IdentitySchemaRequest, resp *resource.IdentitySchemaResponse) {
	resp.IdentitySchema = identity.Schema(noun)
}

// ValidateConfig implements resource.ResourceWithValidateConfig. It reads no files: the plan does.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	var config model
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(readArguments(ctx, &config).Diagnostics()...)
	}
}

// ready returns an error if the provider can't change the stack.
func (r *Resource) ready(verb string, state *model) diag.Diagnostics {
	if !r.connection.Known() {
		return diag.Diagnostics{connection.NotKnown(verb + " the stack")}
	}
	return r.connection.CheckProject(noun, state.ID.ValueString())
}

func (r *Resource) network(m *model) network.Network {
	return network.Network{Project: r.connection.Project, Owner: m.Name.ValueString(), Uplink: m.Uplink.ValueString()}
}

// ImportState implements resource.ResourceWithImportState. It reads the arguments that are stored on the stack's instances.
func (r *Resource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	if resp.Diagnostics.Append(r.ready("import", &model{})...); resp.Diagnostics.HasError() {
		return
	}
	name, diags := identity.Imported(ctx, noun, req, r.connection.Project)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	all, err := observe(ctx, r.connection.Engine, name, nil)
	if err != nil {
		resp.Diagnostics.Append(r.connection.Diagnose(ctx, fmt.Sprintf("import stack %q", name), err))
		return
	}
	n := slices.IndexFunc(all.sorted(), func(s *service) bool { return s.record != nil })
	if n < 0 {
		resp.Diagnostics.AddError("No such stack", fmt.Sprintf("Project %q has no stack %q, or the stack is still being created. "+
			"Check the name and the project.",
			r.connection.Project, name))
		return
	}
	record := all.sorted()[n].record
	argument.Restore(ctx, &resp.State, record.Arguments) // arguments that are missing appear as changes in the next plan
	for attribute, value := range map[string]string{"name": name, "id": r.connection.Project + "/" + name, "digest": record.Digest} {
		resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root(attribute), value)...)
	}
	var state model
	resp.Diagnostics.Append(resp.State.Get(ctx, &state)...)
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.connection.Project, state.Name)...)
}
