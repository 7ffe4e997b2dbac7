// Package stack implements the resource homelabops_stack, which runs the services of a Compose file on Incus, and the data source
// homelabops_stack_health. It handles the Terraform side: schema, state and diagnostics. The planning and deployment logic is in internal/stack,
// which the files of this package import under the same name, stack.
package stack

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// noun names the resource in diagnostics.
const noun = "Stack"

// Resource implements homelabops_stack. The embedded Lifecycle provides Create, Read, Update and Delete, and calls Open for the steps that are
// specific to stacks.
type Resource struct{ workload.Lifecycle }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
	_ resource.ResourceWithImportState    = (*Resource)(nil)
	_ resource.ResourceWithIdentity       = (*Resource)(nil)
)

// NewResource returns the homelabops_stack resource.
func NewResource() resource.Resource {
	r := &Resource{}
	r.Lifecycle = workload.NewLifecycle(r, noun, "stack")
	return r
}

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_stack"
}

// ValidateConfig implements resource.ResourceWithValidateConfig. It only checks the arguments. The Compose files are checked in the plan.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	var config model
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); !resp.Diagnostics.HasError() {
		_, diags := readArguments(ctx, &config, "") // the Incus project is not known during validation
		resp.Diagnostics.Append(diags...)
	}
}

// ImportState implements resource.ResourceWithImportState. It restores the arguments from the copy that is stored on the stack's instances.
func (r *Resource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	name, diags := r.ImportedName(ctx, req)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	all, err := stack.Observe(ctx, r.Connection.Engine, name, nil) // nil: no services are known from a state
	if err != nil {
		r.ImportFailed(ctx, name, err, resp)
		return
	}
	record, found := all.Stored()
	if !found {
		resp.Diagnostics.AddError("No such stack", fmt.Sprintf("Project %q has no stack %q, or the stack is still being created. "+
			"Check the name and the project.",
			r.Connection.Project, name))
		return
	}

	argument.Restore(ctx, &resp.State, record.Arguments) // arguments that are missing appear as changes in the next plan
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("digest"), record.Digest)...)
	r.RecordImported(ctx, name, resp)
}
