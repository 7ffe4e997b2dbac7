// Package network implements the resource homelabops_network, a network on which Apps and instances reach each other across the nodes of a cluster.
// It consists of a bridge on each node, and of helper instances, called links, that connect the bridges.
package network

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/appnetwork"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Resource implements homelabops_network. Creating it adopts an existing homelabops_network with the same name, such as one left by a killed apply.
type Resource struct{ workload.Base }

var (
	_ resource.ResourceWithConfigure      = (*Resource)(nil)
	_ resource.ResourceWithImportState    = (*Resource)(nil)
	_ resource.ResourceWithModifyPlan     = (*Resource)(nil)
	_ resource.ResourceWithValidateConfig = (*Resource)(nil)
)

// NewResource returns the homelabops_network resource.
func NewResource() resource.Resource { return &Resource{workload.NewBase("Network", "network")} }

// Metadata implements resource.Resource.
func (r *Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_network"
}

// newNetwork returns the appnetwork.Network that manages the network described by m.
func (r *Resource) newNetwork(e *rollout.Engine, m *model) appnetwork.Network {
	want, _ := readArguments(m) // ValidateConfig reports the problems
	want.Project = r.Connection.Project
	return appnetwork.Network{Engine: e, Want: want}
}

// Create implements resource.Resource.
func (r *Resource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	resp.Diagnostics.Append(r.apply(ctx, "create", req.Plan, &resp.State, resp.Identity)...)
	r.RecordCreated(resp.State)
}

// Update implements resource.Resource. If it fails, the state keeps the old arguments.
func (r *Resource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	resp.Diagnostics.Append(r.apply(ctx, "update", req.Plan, &resp.State, resp.Identity)...)
}

// apply implements Create and Update, and writes state and id only if it succeeds. verb is "create" or "update".
func (r *Resource) apply(ctx context.Context, verb string, planned tfsdk.Plan, state *tfsdk.State, id *tfsdk.ResourceIdentity) diag.Diagnostics {
	var next model
	decodeDiags := planned.Get(ctx, &next)
	// Remember caches the server's responses during this call. The null means that there is no id to check against the provider's project.
	timeoutCtx, stop, diags := r.Begin(incus.Remember(ctx), verb, types.StringNull(), next.timeouts())
	defer stop()
	if diags.Append(decodeDiags...); diags.HasError() {
		return diags
	}

	network := r.newNetwork(r.Connection.Engine, &next)
	network.IsNew = verb == "create"
	subnet, err := network.Apply(timeoutCtx)
	if err != nil {
		return append(diags, r.DiagnoseResult(ctx, next.Name.ValueString(), nil, err)...)
	}

	next.ID = types.StringValue(r.Connection.Project + "/" + next.Name.ValueString())
	next.Subnet = types.StringValue(subnet.String())
	next.Status = types.StringValue(ready)
	return slices.Concat(diags, state.Set(ctx, &next), identity.Set(ctx, id, r.Connection.Project, next.Name))
}

// Read implements resource.Resource.
func (r *Resource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var m model
	if resp.Diagnostics.Append(req.State.Get(ctx, &m)...); resp.Diagnostics.HasError() || !r.BeginRefresh(ctx, m.ID, m.Name, resp) {
		return
	}
	ctx, stop, diags := r.Begin(ctx, "read", m.ID, m.timeouts())
	defer stop()
	if resp.Diagnostics.Append(diags...); diags.HasError() {
		return
	}

	found, err := r.newNetwork(r.Connection.Reader, &m).Read(ctx)
	if err != nil && !errors.Is(err, inventory.ErrExists) { // ErrExists means that our network is gone and another one has its name
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("refresh network %s", m.Name), err))
		return
	}
	if found == nil {
		resp.State.RemoveResource(ctx)
		return
	}

	resp.Diagnostics.Append(outcome.Warnings(r.Noun, m.Name.ValueString(), found.Warnings)...)
	m.Subnet = types.StringValue(found.Subnet.String())
	m.Encrypted = types.BoolValue(!found.IsUnencrypted)
	m.Status = types.StringValue(ready)
	if found.Drifted {
		m.Status = types.StringValue(drifted)
	}
	resp.Diagnostics.Append(resp.State.Set(ctx, &m)...)
}

// ImportState implements resource.ResourceWithImportState.
func (r *Resource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	name, diags := r.ImportedName(ctx, req)
	if resp.Diagnostics.Append(diags...); diags.HasError() {
		return
	}

	found, err := r.newNetwork(r.Connection.Reader, &model{Name: types.StringValue(name)}).Read(ctx)
	switch {
	case errors.Is(err, inventory.ErrExists), err == nil && found == nil:
		resp.Diagnostics.AddError("Network not found", fmt.Sprintf("Project %q has no homelabops_network %q. "+
			"Other networks can't be imported: name them in the argument network.", r.Connection.Project, name))
	case err != nil:
		r.ImportFailed(ctx, name, err, resp)
	default:
		r.RecordImported(ctx, name, resp)
	}
}

// Delete implements resource.Resource. If Terraform is replacing the resource with one of the same name, the bridge stays for the new resource, and
// only the links are deleted.
func (r *Resource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	var m model
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	timeoutCtx, stop, diags := r.Begin(incus.Remember(ctx), "delete", m.ID, m.timeouts())
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	network := r.newNetwork(r.Connection.Engine, &m)
	isReplacedUnderSameName := workload.SuccessionIn(ctx, req.Private).KeepsNameAndRepo(req.State.Raw)
	var err error
	switch {
	case !isReplacedUnderSameName:
		err = network.Destroy(timeoutCtx)
	case r.WasCreated(network.Want.Name): // with create_before_destroy, the new resource already exists and owns the links, so delete nothing
	default:
		err = network.DeleteLinks(timeoutCtx)
	}
	resp.Diagnostics.Append(r.DiagnoseResult(ctx, network.Want.Name, nil, err)...)
}
