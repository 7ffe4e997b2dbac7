// Package stack implements homelabops_stack. Package compose turns the files into Apps, and the engine rolls them out as one group.
package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
)

const noun = "Stack"

// kind is the App type of all services; see compose.AppType.
var kind = generic.Stateful{}

// Resource implements homelabops_stack.
type Resource struct{ workload.Base }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
	_ resource.ResourceWithImportState    = (*Resource)(nil)
	_ resource.ResourceWithIdentity       = (*Resource)(nil)
)

// NewResource returns the homelabops_stack resource.
func NewResource() resource.Resource { return &Resource{workload.NewBase(noun, "stack")} }

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_stack"
}

// ValidateConfig implements resource.ResourceWithValidateConfig. It reads no files: the plan does.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	var config model
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(readArguments(ctx, &config).Diagnostics()...)
	}
}

func (r *Resource) network(m *model) network.Network {
	return network.Network{Project: r.Connection.Project, Owner: m.Name.ValueString(), Uplink: m.Uplink.ValueString()}
}

// ImportState implements resource.ResourceWithImportState. It reads the arguments that are stored on the stack's instances.
func (r *Resource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	name, diags := r.ImportedName(ctx, req)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	all, err := observe(ctx, r.Connection.Engine, name, nil)
	if err != nil {
		r.ImportFailed(ctx, name, err, resp)
		return
	}
	n := slices.IndexFunc(all.sorted(), func(s *service) bool { return s.record != nil })
	if n < 0 {
		resp.Diagnostics.AddError("No such stack", fmt.Sprintf("Project %q has no stack %q, or the stack is still being created. "+
			"Check the name and the project.",
			r.Connection.Project, name))
		return
	}
	record := all.sorted()[n].record
	argument.Restore(ctx, &resp.State, record.Arguments) // arguments that are missing appear as changes in the next plan
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("digest"), record.Digest)...)
	r.Imported(ctx, name, resp)
}
