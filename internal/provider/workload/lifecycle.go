package workload

import (
	"cmp"
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
)

// Lifecycle has Create, Read, Update and Delete of homelabops_stack, homelabops_app and homelabops_instance.
type Lifecycle struct {
	Base
	opener Opener
}

// NewLifecycle returns a Lifecycle for a resource to embed. See NewBase for the strings.
func NewLifecycle(opener Opener, capitalized, noun string) Lifecycle {
	return Lifecycle{NewBase(capitalized, noun), opener}
}

// Opener is a resource.
type Opener interface {
	// Open reads what Terraform has sent.
	Open(ctx context.Context, stored Stored) (Workload, diag.Diagnostics)
}

// Private is the private state of a resource.
type Private interface {
	outcome.Private
	outcome.PrivateSetter
}

// Stored holds Terraform's state and private state of a resource.
type Stored struct {
	Plan    *tfsdk.Plan  // nil in a refresh and a destroy
	State   *tfsdk.State // nil in a creation
	Private Private
}

// Workload is a stack, an App or an instance in one call of Terraform. Its methods write its private state.
type Workload interface {
	Header() Header
	// Goal returns what an apply has to do.
	Goal(ctx context.Context, written tfsdk.Config) (operation.Goal, diag.Diagnostics)
	// Record returns the model for the state after an apply; nil to leave the state as it is. It may add to the text of the report's error.
	Record(ctx context.Context, report operation.Report) (saved any, diags diag.Diagnostics)
	// Refresh returns the model as the server shows it; nil if the workload is gone.
	Refresh(ctx context.Context) (saved any, diags diag.Diagnostics)
	// Removal returns what a destroy has to do.
	Removal(ctx context.Context) (operation.Removal, diag.Diagnostics)
}

// Header has the attributes that each call needs.
type Header struct {
	ID, Name types.String
	Limits   TimeLimits
}

// Create implements resource.Resource. A workload that fails is saved to state only if something of it is left; see rollout.Result.Remains.
func (r *Lifecycle) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	afterFailure, diags := r.takeOverData(ctx, req.Plan.Raw)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	stored := Stored{Plan: &req.Plan, Private: resp.Private}
	resp.Diagnostics.Append(r.apply(ctx, "create", req.Config, stored, &resp.State, resp.Identity)...)
	if resp.Diagnostics.HasError() {
		resp.Diagnostics = withRenaming(resp.Diagnostics, afterFailure)
		return
	}

	r.RecordCreated(resp.State)
	if isHalted(req.Plan.Raw) {
		for _, d := range r.halt(ctx, req.Plan, resp.State, resp.Private, resp.Identity) { // an error would taint it, and the next plan stops it anyway
			resp.Diagnostics.AddWarning(d.Summary(), d.Detail())
		}
		resp.State.Raw = whenStopped(tfsdk.Plan(resp.State), replica.Stopped)
	}
}

// Update implements resource.Resource. If it fails, state keeps the old arguments, so that the next plan shows the same change. The computed
// attributes get their observed values.
func (r *Lifecycle) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	applied, diags := asApplied(ctx, req.State, resp.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	if isHalted(req.Plan.Raw) {
		if resp.Diagnostics.Append(r.halt(ctx, req.Plan, applied, resp.Private, resp.Identity)...); !resp.Diagnostics.HasError() {
			resp.State.Raw = req.Plan.Raw
		}
		return
	}
	resp.State.Raw = applied.Raw // also if the start fails
	resp.Diagnostics.Append(resp.Private.SetKey(ctx, appliedKey, nil)...)
	stored := Stored{Plan: &req.Plan, State: &applied, Private: resp.Private}
	resp.Diagnostics.Append(r.apply(ctx, "update", req.Config, stored, &resp.State, resp.Identity)...)
	if isHalted(req.State.Raw) && resp.Diagnostics.HasError() { // the instances still have app.KeyHaltedBackup
		resp.State.Raw = withBackupOf(req.State.Raw, resp.State.Raw)
	}
}

// apply runs the operation within the user's timeout. That may have expired afterwards, so failures are diagnosed with ctx.
func (r *Lifecycle) apply(
	ctx context.Context, verb string, config tfsdk.Config, stored Stored, state *tfsdk.State, id *tfsdk.ResourceIdentity,
) diag.Diagnostics {
	ctx = incus.Remember(ctx)
	w, diags := r.opener.Open(ctx, stored)
	if diags.HasError() {
		return diags
	}
	header := w.Header()
	bounded, stop, more := r.Begin(ctx, verb, header.ID, header.Limits)
	defer stop()
	if diags.Append(more...); diags.HasError() {
		return diags
	}
	goal, more := w.Goal(bounded, Applied(config, *stored.Plan))
	if diags.Append(more...); diags.HasError() {
		return diags
	}
	report := operation.Apply(bounded, r.Connection.Engine, goal)
	saved, more := w.Record(ctx, report)
	diags = slices.Concat(diags, more, r.Report(ctx, header.Name.ValueString(), report.Warnings, report.Err))
	if saved != nil {
		diags.Append(state.Set(ctx, saved)...)
		if !attributesOf(state.Raw)[onDestroy].IsKnown() {
			diags.Append(r.describeDestroy(ctx, header.Name.ValueString(), state)...)
		}
		diags.Append(identity.Set(ctx, id, r.Connection.Project, header.Name)...)
	}
	return diags
}

// open opens a workload for a refresh or a destroy.
func (r *Lifecycle) open(ctx context.Context, state tfsdk.State, private Private) (Workload, diag.Diagnostics) {
	applied, diags := asApplied(ctx, state, private)
	if diags.HasError() {
		return nil, diags
	}
	w, more := r.opener.Open(ctx, Stored{State: &applied, Private: private})
	return w, append(diags, more...)
}

// Read implements resource.Resource.
func (r *Lifecycle) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	w, diags := r.open(ctx, req.State, resp.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	header := w.Header()
	if !r.Refreshes(ctx, header.ID, header.Name, resp) {
		return
	}
	ctx, stop, diags := r.Begin(ctx, "read", header.ID, header.Limits)
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	saved, diags := w.Refresh(ctx)
	resp.Diagnostics.Append(diags...)
	if saved != nil {
		resp.Diagnostics.Append(resp.State.Set(ctx, saved)...)
		resp.Diagnostics.Append(r.describeDestroy(ctx, header.Name.ValueString(), &resp.State)...)
		if isHalted(req.State.Raw) {
			resp.State = withArguments(ctx, resp.State, attributesOf(req.State.Raw))
		}
	} else if !diags.HasError() {
		resp.State.RemoveResource(ctx)
	}
}

// Delete implements resource.Resource. If it fails, the workload stays in state, and the next attempt deletes the rest.
func (r *Lifecycle) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	ctx = incus.Remember(ctx)
	w, diags := r.open(ctx, req.State, req.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	header := w.Header()
	bounded, stop, diags := r.Begin(ctx, "delete", header.ID, header.Limits)
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	removal, diags := w.Removal(bounded)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	succession := SuccessionIn(ctx, req.Private)
	if resp.Diagnostics.Append(r.checkUnplannedName(bounded, succession, req.State.Raw)...); resp.Diagnostics.HasError() {
		return
	}
	removal.Successor = r.successor(succession, removal.Owner)
	if succession.Name == removal.Owner && removal.Successor == nil { // with create_before_destroy, a creation has finished these instances
		return
	}

	if resp.Diagnostics.Append(r.checkOnDestroy(bounded, removal.Owner, &resp.State)...); resp.Diagnostics.HasError() {
		return
	}

	r.Connection.Names.RecordReplaced(r.onServer(cmp.Or(succession.Name, removal.Owner)))
	warnings, err := operation.Destroy(bounded, r.Connection.Engine, removal)
	resp.Diagnostics.Append(r.Report(ctx, header.Name.ValueString(), warnings, err)...)
}
