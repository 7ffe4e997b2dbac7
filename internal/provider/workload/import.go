package workload

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// FindImport reads the workload being imported. On failure, it adds an error to resp and returns false. A workload that doesn't exist
// is not a failure: the result is an empty App and true.
func (r *Resource) FindImport(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) (now inventory.App, found bool) {
	if !r.Connection.Known() {
		resp.Diagnostics.Append(connection.NotKnown("import the " + r.noun))
		return now, false
	}
	name, diags := identity.Imported(ctx, r.Noun, req, r.Connection.Project)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return now, false
	}
	now, err := r.Connection.Engine.Observe(ctx, name, inventory.App{})
	if err == nil {
		err = argument.CheckPacked(now.Arguments())
	}
	if err != nil {
		r.ImportFailed(ctx, name, err, resp)
	}
	return now, err == nil
}

// ImportFailed reports a failed request during an import.
func (r *Resource) ImportFailed(ctx context.Context, name string, err error, resp *resource.ImportStateResponse) {
	resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("import %s %q", r.noun, name), err))
}

// Imported sets the name, the id and the identity of an imported workload.
func (r *Resource) Imported(ctx context.Context, name string, resp *resource.ImportStateResponse) {
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("name"), types.StringValue(name))...)
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("id"), types.StringValue(r.Connection.Project+"/"+name))...)
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.Project, types.StringValue(name))...)
}
