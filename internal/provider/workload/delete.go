package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

// Delete implements resource.Resource. If it fails, the workload stays in state, and the next attempt deletes the rest.
func (r *Resource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	state := r.kind.NewModel()
	if resp.Diagnostics.Append(req.State.Get(ctx, state)...); resp.Diagnostics.HasError() {
		return
	}
	bounded, stop, diags := r.Begin(ctx, "delete", state.Shared().ID, state.Shared().limits())
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	d := r.kind.Kept(ctx, state)
	prior, diags := r.recall(ctx, req.Private, state, d)
	resp.Diagnostics.Append(diags...)
	takeover, diags := recallTakeover(ctx, req.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	if takeover.Pending {
		// Destroy deletes only instances with the provider's tags, so add the tags first.
		if err := r.Connection.Engine.Adopt(bounded, d.Want.DesiredState); err != nil {
			resp.Diagnostics.Append(outcome.Failure(ctx, r.Connection, r.Noun, err))
			return
		}
	}
	name := state.Shared().Name.ValueString()
	result, err := r.Connection.Engine.Destroy(bounded, name, prior)
	if err == nil {
		err = r.Sweep(bounded, name, state.Shared().Protection, state.Shared().Rollout)
	}
	resp.Diagnostics.Append(r.Report(ctx, name, result.Warnings, err)...)
}
