package network

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// ValidateConfig implements resource.ResourceWithValidateConfig.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	var config model
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); !resp.Diagnostics.HasError() {
		_, diags := readArguments(&config)
		resp.Diagnostics.Append(diags...)
	}
}

// ModifyPlan implements resource.ResourceWithModifyPlan. It plans the repair of a network that has drifted.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if r.PlanName(ctx, req, resp); resp.Diagnostics.HasError() || req.Plan.Raw.IsNull() {
		return
	}
	var config, prior, next model
	resp.Diagnostics.Append(req.Config.Get(ctx, &config)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	if !req.State.Raw.IsNull() {
		resp.Diagnostics.Append(req.State.Get(ctx, &prior)...)
	}
	if resp.Diagnostics.HasError() {
		return
	}

	isKept := next.Name.Equal(prior.Name)
	if isKept && config.Subnet.IsNull() {
		next.Subnet = prior.Subnet
	}
	next.Status = types.StringValue(ready)
	isKnown := r.Connection.Known() && !next.Name.IsUnknown()
	if isKnown {
		next.ID = types.StringValue(r.Connection.Project + "/" + next.Name.ValueString())
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)

	if !isKnown || resp.Plan.Raw.Equal(req.State.Raw) {
		return
	}
	if !isKept && !req.State.Raw.IsNull() { // Terraform plans the successor on its own
		resp.Diagnostics.Append(r.warnOfUsers(ctx, &prior)...)
		return
	}
	resp.Diagnostics.Append(r.check(ctx, &next, req.State.Raw.IsNull(), workload.SuccessionIn(ctx, resp.Private).Former)...)
}

func (r *Resource) check(ctx context.Context, next *model, isNew bool, former string) (diags diag.Diagnostics) {
	name := next.Name.ValueString()
	network := r.on(r.Connection.Reader, next)
	network.Want.Former = former
	network.IsNew = isNew

	warnings, err := network.Check(ctx)
	switch {
	case errors.Is(err, inventory.ErrRefused), errors.Is(err, inventory.ErrExists):
		_, diags = r.Diagnose(name, []inventory.Problem{{Err: err}})
	case err != nil:
		diags.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check network %q on the server", name), err))
	}
	return append(diags, outcome.Warnings(r.Noun, name, warnings)...)
}

// warnOfUsers is for a new name. Only create_before_destroy, which no plan shows, lets the Apps leave before the destroy.
func (r *Resource) warnOfUsers(ctx context.Context, prior *model) diag.Diagnostics {
	users, err := r.on(r.Connection.Reader, prior).Users(ctx)
	if err != nil || len(users) == 0 { // the destroy checks again
		return nil
	}
	return outcome.Warnings(r.Noun, prior.Name.ValueString(), app.Warnings{app.Warningf("Network is in use", "the apply can't destroy it while "+
		"these use it: %s. To move its Apps to the new name, add `lifecycle { create_before_destroy = true }`.", inventory.Joined(users))})
}
