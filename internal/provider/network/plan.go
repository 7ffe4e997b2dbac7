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

// ModifyPlan implements resource.ResourceWithModifyPlan. It always plans the status "ready", so a network that has drifted gets an update that
// repairs it.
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

	sameName := next.Name.Equal(prior.Name)
	if sameName && config.Subnet.IsNull() {
		next.Subnet = prior.Subnet // keep the subnet that was chosen automatically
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
	// A new name forces a new resource. Terraform plans its creation in a separate call, so only the destroy is checked here.
	if !sameName && !req.State.Raw.IsNull() {
		resp.Diagnostics.Append(r.warnIfInUse(ctx, &prior)...)
		return
	}
	isNew, previousName := req.State.Raw.IsNull(), workload.SuccessionIn(ctx, resp.Private).FormerName
	resp.Diagnostics.Append(r.checkOnServer(ctx, &next, isNew, previousName)...)
}

// checkOnServer queries the server for problems that would make the apply fail. previousName is the name of the network that this one replaces, if
// the name changes.
func (r *Resource) checkOnServer(ctx context.Context, next *model, isNew bool, previousName string) (diags diag.Diagnostics) {
	name := next.Name.ValueString()
	network := r.newNetwork(r.Connection.Reader, next)
	network.Want.ReplacedName = previousName
	network.IsNew = isNew

	warnings, err := network.Check(ctx)
	switch {
	case errors.Is(err, inventory.ErrRefused), errors.Is(err, inventory.ErrExists):
		_, diags = r.DiagnoseProblems(name, []inventory.Problem{{Err: err}})
	case err != nil:
		diags.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check network %q on the server", name), err))
	}
	return append(diags, outcome.Warnings(r.Noun, name, warnings)...)
}

// warnIfInUse warns that a network that is replaced under a new name cannot be destroyed while it is in use. Its Apps can only move to the new
// network first if create_before_destroy is set. The provider cannot see that setting in a plan, so this is not an error.
func (r *Resource) warnIfInUse(ctx context.Context, prior *model) diag.Diagnostics {
	users, err := r.newNetwork(r.Connection.Reader, prior).Users(ctx)
	if err != nil || len(users) == 0 { // the destroy checks again
		return nil
	}
	return outcome.Warnings(r.Noun, prior.Name.ValueString(), app.Warnings{app.Warningf("Network is in use", "the apply can't destroy it while "+
		"these use it: %s. To move its Apps to the new name, add `lifecycle { create_before_destroy = true }`.", inventory.Joined(users))})
}
