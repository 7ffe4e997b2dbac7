package workload

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

const renamedFrom = "renamed_from"

// RenamedFromAttribute returns the argument renamed_from.
func RenamedFromAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true,
		MarkdownDescription: "Former `name`, whose volumes and restore points the [renamed resource](../guides/terraform.md#rename-a-stack) takes over. " +
			"With `\"\"`, a renamed resource starts without them.",
	}
}

// renaming returns the Renaming from a name to that of a configuration or a plan.
func (r *Base) renaming(from string, to tftypes.Value) rollout.Renaming {
	pools := []string{textOf(to, "storage_pool")}
	for _, v := range attributesOf(attributesOf(to)["volumes"]) {
		pools = append(pools, textOf(v, "pool"))
	}
	return rollout.Renaming{From: from, To: textOf(to, "name"), IsStack: r.noun == "stack", Pools: pools}
}

// mayBeRenamed warns if a plan deletes a workload with data, and creates one without. A new key of for_each does that.
func (r *Base) mayBeRenamed(ctx context.Context, dropped, added []connection.Name) (diags diag.Diagnostics) {
	kind := r.onServer("").Kind
	if kind != "stack" && kind != "App" {
		return nil
	}

	for _, from := range dropped {
		for _, to := range added {
			if from.Kind != kind || to.Kind != kind {
				continue
			}
			state, err := r.Connection.Reader.ReadRenaming(ctx, rollout.Renaming{From: from.Name, To: to.Name, IsStack: kind == "stack"})
			hasVolumes := len(state.Volumes) > 0 || state.Shared != ""
			if err == nil && state.IsDue() && hasVolumes {
				diags.AddWarning("The new resource starts without data", fmt.Sprintf("This plan destroys %s %q, and creates %q with empty volumes. "+
					"If that is its new name, set renamed_from = %[2]q, and add this block with both addresses:\n\n%[4]s",
					r.noun, from.Name, to.Name, movedBlock))
				return diags
			}
		}
	}
	return nil
}

// planner is the ModifyPlan of a stack, an App or an instance.
type planner func(context.Context, resource.ModifyPlanRequest, *resource.ModifyPlanResponse)

// Plan is ModifyPlan for what all workloads have in common. It calls plan for the rest.
func (r *Lifecycle) Plan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse, plan planner) {
	ctx = incus.Remember(ctx) // in an apply, the writes of other resources empty the cache of plans
	r.PlanName(ctx, req, resp)
	if !resp.Diagnostics.HasError() && r.Connection.Known() {
		r.planRenaming(ctx, req, resp, plan)
	}
	if resp.Diagnostics.HasError() {
		resp.Diagnostics = outcome.ExplainRemoval(resp.Diagnostics)
		return
	}
	r.planRunning(ctx, req, resp, plan)
	if !resp.Diagnostics.HasError() {
		planOnDestroy(req, resp)
		resp.Diagnostics.Append(r.WarnOfRisks(req)...)
	}
}

// planRenaming checks a new name, and sets Succession.Renames.
func (r *Lifecycle) planRenaming(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse, plan planner) {
	s := SuccessionIn(ctx, resp.Private)
	renaming := r.renaming(cmp.Or(s.Former, textOf(req.Config.Raw, renamedFrom)), req.Config.Raw)
	isCreated := s.Former != "" || s.Name != ""
	hasOtherName := renaming.From != "" && renaming.From != renaming.To
	if !isCreated || !hasOtherName {
		return
	}

	state, err := r.Connection.Reader.ReadRenaming(ctx, renaming)
	if err != nil {
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("find the data of %s %q", r.noun, renaming.From), err))
		return
	}

	wish := renameWish{replaces: s.Former != "", startsEmpty: startsEmpty(req.Config.Raw), consents: textOf(req.Config.Raw, renamedFrom) == renaming.From}
	takesData, diags := wish.judge(r.Noun, renaming, state)
	resp.Diagnostics.Append(diags...)
	if !takesData {
		return
	}

	if !req.State.Raw.IsNull() {
		resp.Diagnostics.AddWarning("Data is renamed", fmt.Sprintf("%s %q is down until it has been created again as %q, with its volumes and restore points. "+
			"What a destroy deletes is lost, such as files outside volumes. Earlier backups stay under the old name.", r.Noun, renaming.From, renaming.To))
		return
	}
	if len(state.Users) > 0 {
		resp.Diagnostics.Append(checkUnderName(ctx, renaming.From, req, *resp, plan)...)
	}
	s.Renames = true
	resp.Diagnostics.Append(s.Save(ctx, resp.Private)...)
}

// renameWish is what a plan says about the data of the old name.
type renameWish struct {
	replaces    bool // the plan destroys the workload under the old name first
	startsEmpty bool // renamed_from is ""
	consents    bool // renamed_from has the old name
}

// judge reports whether the workload gets the data of its old name. It warns of data that stays behind, and refuses that unless it is wanted.
func (w renameWish) judge(noun string, r rollout.Renaming, state rollout.RenamingState) (takesData bool, diags diag.Diagnostics) {
	const withoutData = "The renamed resource starts without data"
	if len(state.Doomed) > 0 && w.replaces {
		diags.AddWarning(withoutData, fmt.Sprintf("%s %q doesn't get %s, which the destroy deletes. "+
			"To take that data along, first apply retain = true under the old name.", noun, r.To, inventory.Joined(state.Doomed)))
	}
	if w.startsEmpty {
		if len(state.Volumes) > 0 {
			diags.AddWarning(withoutData, fmt.Sprintf("%s %q doesn't get the volumes of %q, which are kept. "+
				"To take them along, set renamed_from = %[3]q.", noun, r.To, r.From))
		}
		return false, diags
	}

	if why := whyNotRenamed(r, state, w.replaces, w.consents); why != "" {
		diags.Append(outcome.Refusal("%s %q: %s\n\nNothing was changed.", noun, r.To, why))
		return false, diags
	}
	return state.IsDue() && w.consents, diags
}

func startsEmpty(config tftypes.Value) bool {
	written, has := attributesOf(config)[renamedFrom]
	return has && written.Equal(tftypes.NewValue(tftypes.String, ""))
}

// whyNotRenamed returns why a workload can't get its new name; empty if it can. replaces says that the plan destroys it under the old name first,
// and consents that renamed_from has that name.
func whyNotRenamed(r rollout.Renaming, state rollout.RenamingState, replaces, consents bool) string {
	if state.Shared != "" && replaces {
		return fmt.Sprintf("its shared volumes are in %s, which has the old name. Destroy the stack, which keeps its data. "+
			"Then rename that folder, and apply with renamed_from = %q.", state.Shared, r.From)
	}
	if takesHistory := consents && state.IsDue(); len(state.Volumes) == 0 && !takesHistory {
		return ""
	}
	if len(state.Rivals) > 0 && replaces {
		rival := state.Rivals[0]
		return fmt.Sprintf("it would start on the earlier data of this name, such as volume %s, and not on the data of %q. "+
			"To use the earlier data, set renamed_from = \"\". Otherwise choose another name, or delete the earlier volumes.", rival.Name, r.From)
	}
	if len(state.Rivals) > 0 { // the argument is left from an earlier renaming
		return ""
	}

	switch {
	case !consents:
		return fmt.Sprintf("it would start with empty volumes. To take the data of %q along, set renamed_from = %[1]q. "+
			"To start without it, set renamed_from = \"\"; the old volumes are kept.", r.From)
	case state.Obstacle != "":
		return state.Obstacle + "."
	case len(state.Users) > 0 && !replaces:
		return fmt.Sprintf("renamed_from is %q, which still runs. Remove create_before_destroy, and run `terraform untaint` if it is tainted. "+
			"If the resource has a new label or key, add this block with both addresses:\n\n%s", r.From, movedBlock)
	}
	return ""
}

// checkUnderName returns the errors that a replacement under the old name would have, because the data and the ports still have that name.
// It changes only a copy of the response.
func checkUnderName(ctx context.Context, name string, req resource.ModifyPlanRequest, resp resource.ModifyPlanResponse, plan planner) diag.Diagnostics {
	withName := func(object tftypes.Value) tftypes.Value {
		all := attributesOf(object)
		all["name"] = tftypes.NewValue(tftypes.String, name)
		return tftypes.NewValue(object.Type(), all)
	}
	req.Config.Raw = withName(req.Config.Raw)
	req.Plan.Raw = withName(req.Plan.Raw)
	resp.Diagnostics = nil

	plan(ctx, req, &resp)
	return resp.Diagnostics.Errors()
}

// takeOverData precedes a creation. It returns what the user has to know if that fails.
func (r *Lifecycle) takeOverData(ctx context.Context, planned tftypes.Value) (afterFailure, diags diag.Diagnostics) {
	renaming := r.renaming(textOf(planned, renamedFrom), planned)
	if renaming.From == "" || renaming.From == renaming.To || !r.Connection.Known() {
		return nil, nil
	}

	renamed, err := operation.Rename(ctx, r.Connection.Engine, renaming)
	if renamed {
		afterFailure.AddWarning("Data is renamed", fmt.Sprintf("%s %q has the data of %q now. To undo that, set name = %[3]q and renamed_from = %[2]q.",
			r.Noun, renaming.To, renaming.From))
	}
	return afterFailure, r.Report(ctx, renaming.To, nil, err)
}

// withRenaming adds the warning of takeOverData to the errors of a creation, which don't know that the data has moved.
func withRenaming(failed, renamed diag.Diagnostics) (all diag.Diagnostics) {
	if len(renamed) == 0 {
		return failed
	}

	for _, d := range failed {
		if d.Severity() == diag.SeverityError {
			d = diag.NewErrorDiagnostic(d.Summary(), strings.ReplaceAll(d.Detail(), "Nothing was changed.", "Only its data was renamed."))
		}
		all.Append(d)
	}
	return append(all, renamed...)
}

// checkUnplannedName refuses the destroy of a tainted workload whose successor has another name, because no plan has seen both names.
func (r *Lifecycle) checkUnplannedName(ctx context.Context, s Succession, state tftypes.Value) (diags diag.Diagnostics) {
	renaming := r.renaming(textOf(state, "name"), state)
	renaming.To = s.Name
	isRenamed := s.Name != "" && s.Name != renaming.From
	if !isRenamed || s.Former != "" || s.StartsEmpty {
		return nil
	}

	found, err := r.Connection.Engine.ReadRenaming(ctx, renaming)
	if why := whyNotRenamed(renaming, found, true, s.Renames); err == nil && why != "" {
		diags.Append(outcome.Refusal("%s %q: %s\n\nNothing was changed.", r.Noun, s.Name, why))
	}
	return diags
}
