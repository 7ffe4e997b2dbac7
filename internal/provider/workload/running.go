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

// With running = false, an apply only stops the instances, and changes their backup. Terraform's state must have the new arguments all the same,
// so private state keeps those that the instances have. All other code gets a state with these, and so a start is an ordinary update.

const (
	running    = "running"
	appliedKey = "applied"
)

type storedApplied struct {
	Format    int    `json:"format"`
	Arguments string `json:"arguments"` // see argument.Pack
}

// attributesOf returns a copy of the attributes of a plan or a state.
func attributesOf(object tftypes.Value) map[string]tftypes.Value {
	var all map[string]tftypes.Value
	_ = object.As(&all) // it stays empty for null and for unknown
	return maps.Clone(all)
}

// isHalted reports whether a plan or a state has running = false.
func isHalted(object tftypes.Value) bool {
	return attributesOf(object)[running].Equal(tftypes.NewValue(tftypes.Bool, false))
}

// withArguments returns a state with other arguments. Those that are missing become null.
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

// asApplied returns a state with the arguments that the instances have.
func asApplied(ctx context.Context, state tfsdk.State, private outcome.Private) (tfsdk.State, diag.Diagnostics) {
	if !isHalted(state.Raw) {
		return state, nil
	}
	var stored storedApplied
	arguments := attributesOf(state.Raw)
	kept, diags := outcome.Load(ctx, private, appliedKey, &stored)
	if kept {
		var err error
		arguments, err = argument.Unpack(stored.Arguments, state.Schema.Type().TerraformType(ctx).(tftypes.Object))
		if err != nil {
			diags.AddError("Could not read private state", fmt.Sprintf("The arguments from before running = false can't be decoded: %s. "+
				"Remove the resource from state with `terraform state rm`, and import it.", err))
			return state, diags
		}
	}
	delete(arguments, running)
	return withArguments(ctx, state, arguments), diags
}

// withBackupOf returns a state with the argument backup of another one.
func withBackupOf(other, state tftypes.Value) tftypes.Value {
	all := attributesOf(state)
	all["backup"] = attributesOf(other)["backup"]
	return tftypes.NewValue(state.Type(), all)
}

// whenStopped returns a plan or a state in which no instance runs or has an address. status takes the place of the status of one that runs.
func whenStopped(of tfsdk.Plan, status any) tftypes.Value {
	attributes := of.Schema.GetAttributes()
	runs := []string{replica.Running, replica.Drifted, replica.NoAddress, replica.Broken, replica.Unfinished}
	stopped, _ := tftypes.Transform(of.Raw, func(at *tftypes.AttributePath, value tftypes.Value) (tftypes.Value, error) {
		root, _ := at.NextStep().(tftypes.AttributeName)
		if a := attributes[string(root)]; a == nil || a.IsOptional() || a.IsRequired() {
			return value, nil
		}
		var text string
		switch name, _ := at.LastStep().(tftypes.AttributeName); {
		case name == "status" && value.As(&text) == nil && slices.Contains(runs, text):
			return tftypes.NewValue(tftypes.String, status), nil
		case name == "address" || name == "ipv4" || name == "ipv6":
			return tftypes.NewValue(tftypes.String, nil), nil
		}
		return value, nil
	})
	return stopped
}

// planRunning is ModifyPlan for the argument running. It calls plan for all that it doesn't decide itself.
func (r *Lifecycle) planRunning(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse, plan planner) {
	planned, prior := attributesOf(req.Plan.Raw), attributesOf(req.State.Raw)
	exists := !req.State.Raw.IsNull() && planned["name"].Equal(prior["name"])
	halts := isHalted(req.Plan.Raw)
	undecided := !req.Plan.Raw.IsNull() && !planned[running].IsKnown()
	switch {
	case undecided: // the framework has made the computed attributes unknown
		if exists {
			planned["id"] = prior["id"]
			resp.Plan.Raw = tftypes.NewValue(req.Plan.Raw.Type(), planned)
		}
		resp.Diagnostics.Append(r.checkAsRunning(ctx, req, *resp, plan)...)
	case halts && exists:
		r.planHalt(ctx, req, resp)
	default:
		state, diags := asApplied(ctx, req.State, req.Private)
		if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
			return
		}
		req.State = state
		plan(ctx, req, resp)
		if halts {
			resp.Plan.Raw = whenStopped(resp.Plan, replica.Stopped)
		}
	}
}

// checkAsRunning returns the warnings for a plan that doesn't know running. It changes only a copy of the response.
func (r *Lifecycle) checkAsRunning(ctx context.Context, req resource.ModifyPlanRequest, resp resource.ModifyPlanResponse, plan planner) diag.Diagnostics {
	req.State, resp.Diagnostics = asApplied(ctx, req.State, req.Private)
	if resp.Diagnostics.HasError() {
		return resp.Diagnostics
	}
	plan(ctx, req, &resp)

	var name string
	_ = attributesOf(req.Plan.Raw)["name"].As(&name) // it may be unknown too
	diags := outcome.ErrorsAsWarning(resp.Diagnostics)
	diags.AddWarning(outcome.Incomplete, fmt.Sprintf("%s %q: only the apply knows running. This plan assumes true. With false, all instances stop.",
		r.Noun, name))
	return diags
}

// planHalt plans an existing workload with running = false. It reads neither files nor the server.
func (r *Lifecycle) planHalt(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	planned := attributesOf(req.Plan.Raw)
	prior := attributesOf(req.State.Raw)
	written := attributesOf(req.Config.Raw)
	var id, name string
	_, _ = prior["id"].As(&id), prior["name"].As(&name) // both are strings
	resp.Diagnostics.Append(r.Connection.CheckProject(r.Noun, id)...)
	var waiting []string
	for key, a := range req.Plan.Schema.GetAttributes() {
		if a.IsComputed() && written[key].IsNull() {
			planned[key] = prior[key]
		}
		if key != running && key != "backup" && !planned[key].Equal(prior[key]) {
			waiting = append(waiting, key)
		}
	}
	slices.Sort(waiting)
	if argument := cannotWait(planned, prior); argument != "" {
		resp.Diagnostics.Append(outcome.Refusal("%s %q has running = false, and a change of %s can't wait for the next start. "+
			"Apply it without running = false, or undo it.\n\nNothing was changed.", r.Noun, name, argument))
		return
	}
	resp.Plan.Raw = tftypes.NewValue(req.Plan.Raw.Type(), planned)
	if stopped := whenStopped(resp.Plan, replica.Stopped); !isHalted(req.State.Raw) || !stopped.Equal(whenStopped(resp.Plan, nil)) { // something runs
		resp.Plan.Raw = stopped
		resp.Diagnostics.Append(summarizeStop(ctx, &resp.Plan)...)
		if prior["rollout_plan"].IsNull() { // an imported workload has no summary to say so
			resp.Diagnostics.AddWarning(fmt.Sprintf("%s %q%sas long as running = false", r.Noun, name, app.WillBeDown),
				fmt.Sprintf("%s %q: this apply stops all its instances.", r.Noun, name))
		}
	}
	if len(waiting) > 0 {
		resp.Diagnostics.AddWarning("Changes wait for the next start",
			fmt.Sprintf("%s %q has running = false, so this apply only records the change of %s.", r.Noun, name, strings.Join(waiting, ", ")))
	}
}

// cannotWait returns a changed argument that would make Terraform replace the resource, or that says what a destroy deletes.
func cannotWait(planned, prior map[string]tftypes.Value) string {
	for _, key := range []string{"type", "uplink"} {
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

// halt stops a workload, and keeps the arguments that its instances have. applied is its state with those.
func (r *Lifecycle) halt(ctx context.Context, planned tfsdk.Plan, applied tfsdk.State, private Private, id *tfsdk.ResourceIdentity) diag.Diagnostics {
	var wanted Protection
	w, diags := r.opener.Open(ctx, Stored{State: &applied, Private: private})
	diags.Append(planned.GetAttribute(ctx, path.Root("backup"), &wanted.Backup)...)
	if diags.HasError() {
		return diags
	}
	header := w.Header()
	diags.Append(identity.Set(ctx, id, r.Connection.ProjectOr(header.ID.ValueString()), header.Name)...)
	bounded, stop, more := r.Begin(ctx, "update", header.ID, header.Limits)
	defer stop()
	if diags.Append(more...); diags.HasError() {
		return diags
	}
	apps, more := w.Removal(bounded)
	if diags.Append(more...); diags.HasError() {
		return diags
	}
	warnings, err := operation.Halt(bounded, r.Connection.Engine, apps, wanted.policy())
	if err == nil {
		_, _ = w.Refresh(bounded) // only for private state, which the next refresh corrects anyway
	}
	arguments := argument.PackWhole(tfsdk.Config(applied))
	diags.Append(outcome.Save(ctx, private, appliedKey, storedApplied{app.Format, arguments})...)
	return append(diags, r.Report(ctx, header.Name.ValueString(), warnings, err)...)
}
