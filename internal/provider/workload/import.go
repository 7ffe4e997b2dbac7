package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// FindImport reads the workload being imported. On failure, it adds an error to resp and returns false. A workload that doesn't exist
// is not a failure: the result is an empty App and true.
func (r *Resource) FindImport(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) (now inventory.App, found bool) {
	name, diags := r.ImportedName(ctx, req)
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
