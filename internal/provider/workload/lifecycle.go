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

// This file implements the create, read, update and delete calls of Terraform once for all workloads. Each call has the resource decode the request into a
// Workload, and then leaves the resource-specific work to the Workload's methods.
//
// With running = false, an apply only stops the instances and updates their backup settings, but the state records all new arguments. The arguments that
// the instances really have are then kept in private state, from where appliedState returns them. See running.go.

// Lifecycle implements Create, Read, Update and Delete for homelabops_stack, homelabops_app and homelabops_instance.
type Lifecycle struct {
	Base
	opener Opener
}

// NewLifecycle returns a Lifecycle for a resource to embed. See NewBase for the strings.
func NewLifecycle(opener Opener, capitalized, noun string) Lifecycle {
	return Lifecycle{NewBase(capitalized, noun), opener}
}

// Opener is implemented by each resource that embeds a Lifecycle.
type Opener interface {
	// Open decodes the plan and the state that Terraform has sent.
	Open(ctx context.Context, stored Stored) (Workload, diag.Diagnostics)
}

// Private is the private state of a resource.
type Private interface {
	outcome.Private
	outcome.PrivateSetter
}

// Stored holds the plan, the state and the private state that Terraform sends with a call.
type Stored struct {
	Plan    *tfsdk.Plan  // nil in a refresh and a destroy
	State   *tfsdk.State // nil in a creation
	Private Private
}

// Workload represents a stack, an App or an instance for the duration of one call from Terraform. Its methods may write the private state.
type Workload interface {
	Header() Header
	// Goal returns the work for an apply of the given configuration.
	Goal(ctx context.Context, written tfsdk.Config) (operation.Goal, diag.Diagnostics)
	// Record returns the model to save as the state after an apply, or nil to leave the state unchanged. It may add to the text of the report's error.
	Record(ctx context.Context, report operation.Report) (saved any, diags diag.Diagnostics)
	// Refresh reads the workload from the server and returns the updated model, or nil if the workload no longer exists.
	Refresh(ctx context.Context) (saved any, diags diag.Diagnostics)
	// Removal returns the work for a destroy.
	Removal(ctx context.Context) (operation.Removal, diag.Diagnostics)
}

// Header holds the attributes that every call needs.
type Header struct {
	ID, Name types.String
	Limits   TimeLimits
}

// Create implements resource.Resource. If the creation fails, the workload is saved to the state only if parts of it remain on the server. Terraform
// then taints it, and the next apply destroys those parts.
func (r *Lifecycle) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	// With renamed_from, the data of the old name moves to the new name first. The user is only told about that if the creation then fails.
	renameWarning, diags := r.takeOverData(ctx, req.Plan.Raw)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	stored := Stored{Plan: &req.Plan, Private: resp.Private}
	resp.Diagnostics.Append(r.apply(ctx, "create", req.Config, stored, &resp.State, resp.Identity)...)
	if resp.Diagnostics.HasError() {
		resp.Diagnostics = withRenameWarning(resp.Diagnostics, renameWarning)
		return
	}

	r.RecordCreated(resp.State)
	if hasRunningFalse(req.Plan.Raw) {
		// A failure to stop is only a warning. An error would taint the resource, and the next plan stops the instances anyway.
		for _, d := range r.stopWorkload(ctx, req.Plan, resp.State, resp.Private, resp.Identity) {
			resp.Diagnostics.AddWarning(d.Summary(), d.Detail())
		}
		resp.State.Raw = asStopped(tfsdk.Plan(resp.State), replica.Stopped)
	}
}

// Update implements resource.Resource. If the update fails, the state keeps the old arguments, so that the next plan shows the same change. The computed
// attributes get their observed values.
func (r *Lifecycle) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	applied, diags := appliedState(ctx, req.State, resp.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	if hasRunningFalse(req.Plan.Raw) {
		if resp.Diagnostics.Append(r.stopWorkload(ctx, req.Plan, applied, resp.Private, resp.Identity)...); !resp.Diagnostics.HasError() {
			resp.State.Raw = req.Plan.Raw
		}
		return
	}

	// If the workload was stopped, its state returns to the arguments that the instances really have, even if the start fails. Their copy in the private
	// state (appliedKey) is then no longer needed.
	resp.State.Raw = applied.Raw
	resp.Diagnostics.Append(resp.Private.SetKey(ctx, appliedKey, nil)...)

	stored := Stored{Plan: &req.Plan, State: &applied, Private: resp.Private}
	resp.Diagnostics.Append(r.apply(ctx, "update", req.Config, stored, &resp.State, resp.Identity)...)
	if hasRunningFalse(req.State.Raw) && resp.Diagnostics.HasError() { // the backup settings that were applied during the stop are still in force
		resp.State.Raw = withBackupOf(req.State.Raw, resp.State.Raw)
	}
}

// apply runs a creation or an update, and saves the result in state and id. verb is "create" or "update". The work runs within the user's timeout. The
// result is recorded and diagnosed outside it, because the timeout may have expired by then.
func (r *Lifecycle) apply(
	ctx context.Context, verb string, config tfsdk.Config, stored Stored, state *tfsdk.State, id *tfsdk.ResourceIdentity,
) diag.Diagnostics {
	ctx = incus.Remember(ctx) // cache the server's responses during this call
	w, diags := r.opener.Open(ctx, stored)
	if diags.HasError() {
		return diags
	}

	header := w.Header()
	timeoutCtx, stop, more := r.Begin(ctx, verb, header.ID, header.Limits)
	defer stop()
	if diags.Append(more...); diags.HasError() {
		return diags
	}

	goal, more := w.Goal(timeoutCtx, ConfigToApply(config, *stored.Plan))
	if diags.Append(more...); diags.HasError() {
		return diags
	}
	report := operation.Apply(timeoutCtx, r.Connection.Engine, goal)

	saved, more := w.Record(ctx, report)
	diags = slices.Concat(diags, more, r.DiagnoseResult(ctx, header.Name.ValueString(), report.Warnings, report.Err))
	if saved != nil {
		diags.Append(state.Set(ctx, saved)...)
		if !attributesOf(state.Raw)[onDestroy].IsKnown() { // the attribute on_destroy tells the user which volumes a destroy would delete
			diags.Append(r.updateOnDestroy(ctx, header.Name.ValueString(), state)...)
		}
		diags.Append(identity.Set(ctx, id, r.Connection.Project, header.Name)...)
	}
	return diags
}

// open returns the Workload for a refresh or a destroy, with the arguments that its instances really have.
func (r *Lifecycle) open(ctx context.Context, state tfsdk.State, private Private) (Workload, diag.Diagnostics) {
	applied, diags := appliedState(ctx, state, private)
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
	if !r.BeginRefresh(ctx, header.ID, header.Name, resp) {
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
		resp.Diagnostics.Append(r.updateOnDestroy(ctx, header.Name.ValueString(), &resp.State)...)
		if hasRunningFalse(req.State.Raw) { // r.open has used the instances' arguments, but the state must keep the configured ones
			resp.State = withArguments(ctx, resp.State, attributesOf(req.State.Raw))
		}
	} else if !diags.HasError() {
		resp.State.RemoveResource(ctx)
	}
}

// Delete implements resource.Resource. If it fails, the workload stays in the state, and the next attempt deletes the rest.
func (r *Lifecycle) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	ctx = incus.Remember(ctx) // cache the server's responses during this call
	w, diags := r.open(ctx, req.State, req.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	header := w.Header()
	timeoutCtx, stop, diags := r.Begin(ctx, "delete", header.ID, header.Limits)
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	removal, diags := w.Removal(timeoutCtx)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	// If this destroy is part of a replacement, the plan has recorded the name of the new resource, the successor, and the data and images that it needs.
	// removal.Owner is the name of the workload that is destroyed.
	succession := SuccessionIn(ctx, req.Private)
	// No plan has seen both names if the resource is tainted, so a rename is checked here.
	if resp.Diagnostics.Append(r.checkUnplannedName(timeoutCtx, succession, req.State.Raw)...); resp.Diagnostics.HasError() {
		return
	}
	removal.Successor = r.successor(succession, removal.Owner) // nil if no creation follows, or if it has already happened
	if successorExists := succession.NewName == removal.Owner && removal.Successor == nil; successorExists {
		// With create_before_destroy, the new resource has the same name and has already taken over these instances.
		return
	}

	// Refuse to delete a volume that the plan didn't list in on_destroy.
	if resp.Diagnostics.Append(r.checkOnDestroy(timeoutCtx, removal.Owner, &resp.State)...); resp.Diagnostics.HasError() {
		return
	}

	r.Connection.Names.RecordReplaced(r.qualifiedName(cmp.Or(succession.NewName, removal.Owner)))
	warnings, err := operation.Destroy(timeoutCtx, r.Connection.Engine, removal)
	resp.Diagnostics.Append(r.DiagnoseResult(ctx, header.Name.ValueString(), warnings, err)...)
}
