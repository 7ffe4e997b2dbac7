package app

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Resource implements homelabops_app.
type Resource struct {
	workload.Resource
	types *renderer.Registry
}

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
	_ resource.ResourceWithImportState    = (*Resource)(nil)
	_ resource.ResourceWithIdentity       = (*Resource)(nil)
	_ resource.ResourceWithUpgradeState   = (*Resource)(nil)
	_ workload.Kind                       = (*Resource)(nil)
)

// NewResource returns the homelabops_app resource for the given App types.
func NewResource(types *renderer.Registry) resource.Resource {
	r := &Resource{types: types}
	r.Resource = workload.New(r, "App", "App")
	return r
}

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_app"
}

// ModifyPlan implements resource.ResourceWithModifyPlan.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	note := (*connection.Claims).RecordInState
	if req.Plan.Raw.IsNull() {
		note = (*connection.Claims).Leave // a deletion
	}
	r.noteClaim(ctx, req.State, note)
	r.Resource.ModifyPlan(ctx, req, resp)
}

// Read implements resource.Resource.
func (r *Resource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	r.noteClaim(ctx, req.State, (*connection.Claims).RecordInState)
	r.Resource.Read(ctx, req, resp)
}

// Delete implements resource.Resource.
func (r *Resource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	r.noteClaim(ctx, req.State, (*connection.Claims).Leave)
	r.Resource.Delete(ctx, req, resp)
}

// noteClaim updates the record of which App uses which nodes. Pass Claims.RecordInState if the App exists, or Claims.Leave if it is being deleted.
func (r *Resource) noteClaim(ctx context.Context, state tfsdk.State, note func(of *connection.Claims, app string)) {
	var name types.String
	if r.Connection.Known() && !state.GetAttribute(ctx, path.Root("name"), &name).HasError() {
		note(r.Connection.Claims, name.ValueString())
	}
}
