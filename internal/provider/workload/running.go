package workload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
)

// This file implements the argument running. With running = false, an apply only stops the instances and updates their backup settings. All other changes
// wait for the next start.
//
// Terraform requires the state to contain the new arguments nevertheless, so the arguments that were last applied to the instances are saved in private
// state. The rest of the provider is given a state with those applied arguments, which makes the next start an ordinary update.

const (
	runningArgument = "running" // the name of the argument
	appliedKey      = "applied" // the private state key for storedApplied
)

// storedApplied holds the arguments that were last applied to the instances of a stopped workload.
type storedApplied struct {
	Format    int    `json:"format"`
	Arguments string `json:"arguments"` // encoded as one text, which argument.Unpack decodes
}

// attributesOf returns a copy of the attributes of a plan or a state.
func attributesOf(object tftypes.Value) map[string]tftypes.Value {
	var all map[string]tftypes.Value
	_ = object.As(&all) // the result stays empty if object is null or unknown
	return maps.Clone(all)
}

// hasRunningFalse reports whether a plan or a state has running = false.
func hasRunningFalse(object tftypes.Value) bool {
	return attributesOf(object)[runningArgument].Equal(tftypes.NewValue(tftypes.Bool, false))
}

// withArguments returns a copy of state in which all arguments are replaced. Those that the map lacks become null. Read-only attributes are kept.
func withArguments(ctx context.Context, state tfsdk.State, arguments map[string]tftypes.Value) tfsdk.State {
	all := attributesOf(state.Raw)
	for name, a := range state.Schema.GetAttributes() {
		if value, given := arguments[name]; a.IsRequired() || a.IsOptional() {
			all[name] = value
			if !given {
				all[name] = tftypes.NewValue(a.GetType().TerraformType(ctx), nil)
			}
		}
	}
	state.Raw = tftypes.NewValue(state.Schema.Type().TerraformType(ctx), all)
	return state
}

// appliedState returns state with the arguments that were last applied to the instances. That makes a difference only with running = false.
func appliedState(ctx context.Context, state tfsdk.State, private outcome.Private) (tfsdk.State, diag.Diagnostics) {
	if !hasRunningFalse(state.Raw) {
		return state, nil
	}

	var stored storedApplied
	arguments := attributesOf(state.Raw)
	isStored, diags := outcome.Load(ctx, private, appliedKey, &stored)
	if isStored {
		var err error
		arguments, err = argument.Unpack(stored.Arguments, state.Schema.Type().TerraformType(ctx).(tftypes.Object))
		if err != nil {
			diags.AddError("Could not read private state", fmt.Sprintf("The arguments from before running = false can't be decoded: %s. "+
				"Remove the resource from state with `terraform state rm`, and import it.", err))
			return state, diags
		}
	}

	delete(arguments, runningArgument) // it becomes null, so that the result looks like the state of a running workload
	return withArguments(ctx, state, arguments), diags
}

// withBackupOf returns a copy of state with the argument "backup" taken from other.
func withBackupOf(other, state tftypes.Value) tftypes.Value {
	all := attributesOf(state)
	all["backup"] = attributesOf(other)["backup"]
	return tftypes.NewValue(state.Type(), all)
}

// asStopped returns a plan or a state whose read-only attributes describe stopped instances: all addresses are null, and each status of a running instance
// is replaced with status, which is a string or nil.
func asStopped(source tfsdk.Plan, status any) tftypes.Value {
	attributes := source.Schema.GetAttributes()
	runningStatuses := []string{replica.Running, replica.Drifted, replica.NoAddress, replica.Broken, replica.Unfinished}
	stopped, _ := tftypes.Transform(source.Raw, func(at *tftypes.AttributePath, value tftypes.Value) (tftypes.Value, error) {
		root, _ := at.NextStep().(tftypes.AttributeName)
		if a := attributes[string(root)]; a == nil || a.IsOptional() || a.IsRequired() {
			return value, nil
		}

		var text string
		switch name, _ := at.LastStep().(tftypes.AttributeName); {
		case name == "status" && value.As(&text) == nil && slices.Contains(runningStatuses, text):
			return tftypes.NewValue(tftypes.String, status), nil
		case name == "address" || name == "ipv4" || name == "ipv6":
			return tftypes.NewValue(tftypes.String, nil), nil
		}
		return value, nil
	})
	return stopped
}

// planRunning handles the argument running in ModifyPlan. It plans a stopped, existing workload itself, and calls plan in all other cases.
func (r *Lifecycle) planRunning(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse, plan planFunc) {
	planned, prior := attributesOf(req.Plan.Raw), attributesOf(req.State.Raw)
	exists := !req.State.Raw.IsNull() && planned["name"].Equal(prior["name"])
	stops := hasRunningFalse(req.Plan.Raw)
	runningIsUnknown := !req.Plan.Raw.IsNull() && !planned[runningArgument].IsKnown()

	switch {
	case runningIsUnknown: // leave the computed attributes unknown, as the framework has set them
		if exists {
			planned["id"] = prior["id"]
			resp.Plan.Raw = tftypes.NewValue(req.Plan.Raw.Type(), planned)
		}
		resp.Diagnostics.Append(r.checkAsRunning(ctx, req, *resp, plan)...)
	case stops && exists:
		r.planStop(ctx, req, resp)
	default:
		state, diags := appliedState(ctx, req.State, req.Private)
		if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
			return
		}
		req.State = state
		plan(ctx, req, resp)
		if stops {
			resp.Plan.Raw = asStopped(resp.Plan, replica.Stopped)
		}
	}
}

// checkAsRunning checks a plan in which running is unknown as if it were true, and returns the findings as warnings. resp is a copy, so the real plan is
// not affected.
func (r *Lifecycle) checkAsRunning(ctx context.Context, req resource.ModifyPlanRequest, resp resource.ModifyPlanResponse, plan planFunc) diag.Diagnostics {
	req.State, resp.Diagnostics = appliedState(ctx, req.State, req.Private)
	if resp.Diagnostics.HasError() {
		return resp.Diagnostics
	}
	plan(ctx, req, &resp)

	var name string
	_ = attributesOf(req.Plan.Raw)["name"].As(&name) // the name may be unknown too
	diags := outcome.ErrorsAsWarning(resp.Diagnostics)
	diags.AddWarning(outcome.Incomplete, fmt.Sprintf("%s %q: only the apply knows running. This plan assumes true. With false, all instances stop.",
		r.Noun, name))
	return diags
}

// planStop plans an existing workload with running = false. It reads no files and sends no requests to the server.
func (r *Lifecycle) planStop(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	planned := attributesOf(req.Plan.Raw)
	prior := attributesOf(req.State.Raw)
	written := attributesOf(req.Config.Raw)
	var id, name string
	_, _ = prior["id"].As(&id), prior["name"].As(&name) // both are strings
	resp.Diagnostics.Append(r.Connection.CheckProject(r.Noun, id)...)

	// Keep the computed attributes, and collect the changed arguments that have to wait for the next start.
	var deferred []string
	for key, a := range req.Plan.Schema.GetAttributes() {
		if a.IsComputed() && written[key].IsNull() {
			planned[key] = prior[key]
		}
		if key != runningArgument && key != "backup" && !planned[key].Equal(prior[key]) {
			deferred = append(deferred, key)
		}
	}
	slices.Sort(deferred)
	if argument := undeferrableChange(planned, prior); argument != "" {
		resp.Diagnostics.Append(outcome.Refusal("%s %q has running = false, and a change of %s can't wait for the next start. "+
			"Apply it without running = false, or undo it.\n\nNothing was changed.", r.Noun, name, argument))
		return
	}
	resp.Plan.Raw = tftypes.NewValue(req.Plan.Raw.Type(), planned)

	// An instance may run although the state has running = false. To find out, call asStopped with two different statuses. It replaces only the statuses
	// of running instances, so the two results differ exactly if there is such an instance.
	stopped := asStopped(resp.Plan, replica.Stopped)
	hasRunningInstance := func() bool { return !stopped.Equal(asStopped(resp.Plan, nil)) }
	needsStop := !hasRunningFalse(req.State.Raw) || hasRunningInstance()
	if needsStop {
		resp.Plan.Raw = stopped
		resp.Diagnostics.Append(summarizeStop(ctx, &resp.Plan)...)
		if prior["rollout_plan"].IsNull() { // an imported workload has no summary that could announce the stop
			resp.Diagnostics.AddWarning(fmt.Sprintf("%s %q%sas long as running = false", r.Noun, name, app.WillBeDown),
				fmt.Sprintf("%s %q: this apply stops all its instances.", r.Noun, name))
		}
	}

	if len(deferred) > 0 {
		resp.Diagnostics.AddWarning("Changes wait for the next start",
			fmt.Sprintf("%s %q has running = false, so this apply only records the change of %s.", r.Noun, name, strings.Join(deferred, ", ")))
	}
}

// undeferrableChange returns the name of a changed argument that can't wait for the next start, or "" if there is none. Such an argument either makes
// Terraform replace the resource, or determines what a destroy deletes.
func undeferrableChange(planned, prior map[string]tftypes.Value) string {
	for _, key := range []string{"type", "uplink"} { // these force a new resource
		if planned[key].IsKnown() && !planned[key].Equal(prior[key]) {
			return key
		}
	}

	before := attributesOf(prior["volumes"])
	for name, volume := range attributesOf(planned["volumes"]) {
		retain := attributesOf(volume)["retain"]
		if old, existed := before[name]; existed && retain.IsKnown() && !retain.Equal(attributesOf(old)["retain"]) {
			return "retain"
		}
	}
	return ""
}

// stopWorkload stops all instances, gives them the planned backup settings, and saves the applied arguments in private state. applied is the state with
// those arguments; see appliedState.
func (r *Lifecycle) stopWorkload(ctx context.Context, planned tfsdk.Plan, applied tfsdk.State, private Private, id *tfsdk.ResourceIdentity) diag.Diagnostics {
	var wanted Protection
	w, diags := r.opener.Open(ctx, Stored{State: &applied, Private: private})
	diags.Append(planned.GetAttribute(ctx, path.Root("backup"), &wanted.Backup)...)
	if diags.HasError() {
		return diags
	}

	header := w.Header()
	diags.Append(identity.Set(ctx, id, r.Connection.ProjectOr(header.ID.ValueString()), header.Name)...)
	timeoutCtx, stop, more := r.Begin(ctx, "update", header.ID, header.Limits)
	defer stop()
	if diags.Append(more...); diags.HasError() {
		return diags
	}

	// Removal only describes the workload's Apps here. Nothing is deleted.
	apps, more := w.Removal(timeoutCtx)
	if diags.Append(more...); diags.HasError() {
		return diags
	}
	warnings, err := operation.Halt(timeoutCtx, r.Connection.Engine, apps, wanted.backupPolicy())
	if err == nil {
		_, _ = w.Refresh(timeoutCtx) // only updates the private state, which the next refresh corrects anyway
	}

	arguments := argument.PackWhole(tfsdk.Config(applied))
	diags.Append(outcome.Save(ctx, private, appliedKey, storedApplied{app.Format, arguments})...)
	return append(diags, r.DiagnoseResult(ctx, header.Name.ValueString(), warnings, err)...)
}
