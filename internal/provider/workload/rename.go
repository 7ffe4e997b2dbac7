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

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file handles a change of a workload's name. Terraform destroys the workload and creates it again, but its volumes and restore points belong to the
// old name. The user decides about them with renamed_from: the old name moves the data to the new name, and "" starts without it. If there is data and
// renamed_from is not set, the plan fails.
//
// A retained.RenamingState (onServer) describes what the server has under both names. A rename is due (IsDue) if the old name has something to move and the
// new name has no volumes. Besides volumes, there may be a history to move: for data outside volumes, such as a folder of the server, the provider records
// under the workload's name which image builds have run on that data.
//
// Terraform handles a replacement in separate calls: two plans, the destroy and the creation. They pass facts on in a Succession, a record in private state.
//
// r.Noun and r.noun are the kind of resource, such as "Stack" and "stack", for the beginning and the middle of a sentence.

const renamedFrom = "renamed_from"

// RenamedFromAttribute returns the schema of the argument renamed_from.
func RenamedFromAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true,
		MarkdownDescription: "Former `name`, whose volumes and restore points the [renamed resource](../guides/terraform.md#rename-a-stack) takes over. " +
			"With `\"\"`, a renamed resource starts without them.",
	}
}

// newRenaming describes the rename from the name from to the name in to, which is a configuration, a plan or a state.
func (r *Base) newRenaming(from string, to tftypes.Value) retained.Renaming {
	pools := []string{stringAttribute(to, "storage_pool")}
	for _, v := range attributesOf(attributesOf(to)["volumes"]) {
		pools = append(pools, stringAttribute(v, "pool"))
	}
	return retained.Renaming{From: from, To: stringAttribute(to, "name"), IsStack: r.noun == "stack", Pools: pools}
}

// warnOfPossibleRename warns if a plan destroys a workload that has data and creates a workload that has none. The user may have meant a rename, because
// changing a for_each key has this effect. dropped and added are the names of the destroyed and the new resources.
func (r *Base) warnOfPossibleRename(ctx context.Context, dropped, added []connection.Name) (diags diag.Diagnostics) {
	kind := r.qualifiedName("").Kind // the kind doesn't depend on the name
	if kind != "stack" && kind != "App" {
		return nil
	}

	for _, from := range dropped {
		for _, to := range added {
			if from.Kind != kind || to.Kind != kind {
				continue
			}
			onServer, err := retained.On(r.Connection.Reader).ReadRenaming(ctx, retained.Renaming{From: from.Name, To: to.Name, IsStack: kind == "stack"})
			hasSharedStorage := onServer.SharedFolder != ""
			hasVolumes := len(onServer.ToRename) > 0 || hasSharedStorage
			if err == nil && onServer.IsDue() && hasVolumes { // an error only costs this warning
				diags.AddWarning(app.NewEmptyTitle, fmt.Sprintf("This plan destroys %s %q, and creates %q with empty volumes. "+
					"If that is its new name, set renamed_from = %[2]q, and add this block with both addresses:\n\n%[4]s",
					r.noun, from.Name, to.Name, movedBlock))
				return diags
			}
		}
	}
	return nil
}

// planFunc is the resource-specific part of ModifyPlan for a stack, an App or an instance.
type planFunc func(context.Context, resource.ModifyPlanRequest, *resource.ModifyPlanResponse)

// Plan implements the part of ModifyPlan that all workloads share: names, renames, running = false, on_destroy and warnings about risky edits. It calls
// plan for the rest.
func (r *Lifecycle) Plan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse, plan planFunc) {
	// Give this plan its own cache of responses. During an apply, the writes of other resources keep emptying the shared cache.
	ctx = incus.Remember(ctx)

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

// planRenaming checks whether a workload that is created under a new name can take over the data of its old name. If so, it sets Succession.TakesOverData in
// the private state for the destroy and the creation.
func (r *Lifecycle) planRenaming(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse, plan planFunc) {
	succession := SuccessionIn(ctx, resp.Private)
	renaming := r.newRenaming(cmp.Or(succession.FormerName, stringAttribute(req.Config.Raw, renamedFrom)), req.Config.Raw)
	// FormerName is set if the plan replaces an existing resource under another name, and NewName if the plan creates the resource. Both end in a creation.
	isCreated := succession.FormerName != "" || succession.NewName != ""
	hasOtherName := renaming.From != "" && renaming.From != renaming.To
	if !isCreated || !hasOtherName {
		return
	}

	onServer, err := retained.On(r.Connection.Reader).ReadRenaming(ctx, renaming)
	if err != nil {
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("find the data of %s %q", r.noun, renaming.From), err))
		return
	}

	request := renameRequest{
		destroysOld: succession.FormerName != "",
		startsEmpty: startsEmpty(req.Config.Raw),
		isConfirmed: stringAttribute(req.Config.Raw, renamedFrom) == renaming.From,
	}
	takesData, diags := request.decide(r.Noun, renaming, onServer)
	resp.Diagnostics.Append(diags...)
	if !takesData {
		return
	}

	// Terraform plans a replacement twice: first with the prior state, and then as a creation. It shows only the warnings of the first plan.
	if !req.State.Raw.IsNull() {
		resp.Diagnostics.AddWarning("Data is renamed", fmt.Sprintf("%s %q is down until it has been created again as %q, with its volumes and restore points. "+
			"What a destroy deletes is lost, such as files outside volumes. Earlier backups stay under the old name.", r.Noun, renaming.From, renaming.To))
		return
	}

	if oldNameHasInstances := len(onServer.OldInstances) > 0; oldNameHasInstances {
		resp.Diagnostics.Append(checkUnderOldName(ctx, renaming.From, req, *resp, plan)...)
	}
	succession.TakesOverData = true
	resp.Diagnostics.Append(succession.Save(ctx, resp.Private)...)
}

// renameRequest describes what the user's plan asks to happen with the data of the old name.
type renameRequest struct {
	destroysOld bool // the plan destroys the workload under the old name first
	startsEmpty bool // renamed_from is ""
	isConfirmed bool // renamed_from is set to the old name
}

// decide reports whether the workload takes over the data of its old name. If the old name has volumes to move, the cases are:
//   - renamed_from is "": the workload starts empty, and a warning says that the old volumes are kept.
//   - The new name has volumes of its own: nothing is moved. That is an error if the plan destroys the old workload.
//   - renamed_from is the old name: the data is moved, unless whyNotRenamed finds an obstacle, which is an error.
//   - renamed_from is anything else, or unset: an error, because the data would stay behind without the user having asked for that.
func (w renameRequest) decide(noun string, r retained.Renaming, onServer retained.RenamingState) (takesData bool, diags diag.Diagnostics) {
	if len(onServer.NotRetained) > 0 && w.destroysOld { // the old name has volumes with retain = false
		diags.AddWarning(app.RenamedEmptyTitle, fmt.Sprintf("%s %q doesn't get %s, which the destroy deletes. "+
			"To take that data along, first apply retain = true under the old name.", noun, r.To, inventory.Joined(onServer.NotRetained)))
	}
	if w.startsEmpty {
		if len(onServer.ToRename) > 0 {
			diags.AddWarning(app.RenamedEmptyTitle, fmt.Sprintf("%s %q doesn't get the volumes of %q, which are kept. "+
				"To take them along, set renamed_from = %[3]q.", noun, r.To, r.From))
		}
		return false, diags
	}

	if why := whyNotRenamed(r, onServer, w.destroysOld, w.isConfirmed); why != "" {
		diags.Append(outcome.Refusal("%s %q: %s\n\nNothing was changed.", noun, r.To, why))
		return false, diags
	}
	return onServer.IsDue() && w.isConfirmed, diags
}

// startsEmpty reports whether a configuration has renamed_from = "", as opposed to leaving it unset.
func startsEmpty(config tftypes.Value) bool {
	written, has := attributesOf(config)[renamedFrom]
	return has && written.Equal(tftypes.NewValue(tftypes.String, ""))
}

// whyNotRenamed returns why a workload can't get its new name, or "" if it can. destroysOld and isConfirmed have the same meaning as in renameRequest.
func whyNotRenamed(r retained.Renaming, onServer retained.RenamingState, destroysOld, isConfirmed bool) string {
	if onServer.SharedFolder != "" && destroysOld { // the old instances use a folder in shared storage
		return fmt.Sprintf("its shared volumes are in %s, which has the old name. Destroy the stack, which keeps its data. "+
			"Then rename that folder, and apply with renamed_from = %q.", onServer.SharedFolder, r.From)
	}
	// Without volumes to move, no data can stay behind. The checks below are then needed only if the user has confirmed the rename and it still has work
	// to do, such as moving the history (see the top of the file).
	if takesHistory := isConfirmed && onServer.IsDue(); len(onServer.ToRename) == 0 && !takesHistory {
		return ""
	}

	// Conflicting lists the volumes that already belong to the new name.
	if len(onServer.Conflicting) > 0 && destroysOld {
		rival := onServer.Conflicting[0]
		return fmt.Sprintf("it would start on the earlier data of this name, such as volume %s, and not on the data of %q. "+
			"To use the earlier data, set renamed_from = \"\". Otherwise choose another name, or delete the earlier volumes.", rival.Name, r.From)
	}
	if len(onServer.Conflicting) > 0 { // renamed_from is left over from an earlier rename
		return ""
	}

	switch {
	case !isConfirmed:
		return fmt.Sprintf("it would start with empty volumes. To take the data of %q along, set renamed_from = %[1]q. "+
			"To start without it, set renamed_from = \"\"; the old volumes are kept.", r.From)
	case onServer.Obstacle != "":
		return onServer.Obstacle + "."
	case len(onServer.OldInstances) > 0 && !destroysOld: // instances still exist under the old name, and this plan doesn't destroy them first
		return fmt.Sprintf("renamed_from is %q, which still runs. Remove create_before_destroy, and run `terraform untaint` if it is tainted. "+
			"If the resource has a new label or key, add this block with both addresses:\n\n%s", r.From, movedBlock)
	}
	return ""
}

// checkUnderOldName plans the workload under its old name, and returns the errors. The checks have to use that name because the data and the ports still
// belong to it. resp is a copy, so the real plan is not affected.
func checkUnderOldName(ctx context.Context, name string, req resource.ModifyPlanRequest, resp resource.ModifyPlanResponse, plan planFunc) diag.Diagnostics {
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

// takeOverData moves the data of renamed_from to the planned name before a creation. afterFailure is a warning for the caller to show if the creation then
// fails.
func (r *Lifecycle) takeOverData(ctx context.Context, planned tftypes.Value) (afterFailure, diags diag.Diagnostics) {
	renaming := r.newRenaming(stringAttribute(planned, renamedFrom), planned)
	if renaming.From == "" || renaming.From == renaming.To || !r.Connection.Known() {
		return nil, nil
	}

	renamed, err := operation.Rename(ctx, r.Connection.Engine, renaming)
	if renamed {
		afterFailure.AddWarning("Data is renamed", fmt.Sprintf("%s %q has the volumes of %q now, except for folders in shared storage. "+
			"To undo that, set name = %[3]q and renamed_from = %[2]q.",
			r.Noun, renaming.To, renaming.From))
	}
	return afterFailure, r.DiagnoseResult(ctx, renaming.To, nil, err)
}

// withRenameWarning adds the warning from takeOverData to the diagnostics of a failed creation. It also corrects the errors that claim that nothing was
// changed.
func withRenameWarning(failed, renamed diag.Diagnostics) (all diag.Diagnostics) {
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

// checkUnplannedName checks a rename just before the destroy of a tainted workload. Terraform plans the replacement of a tainted resource without its
// prior state, so no plan has seen both names. If the server can't be read, the check is skipped.
func (r *Lifecycle) checkUnplannedName(ctx context.Context, s Succession, state tftypes.Value) (diags diag.Diagnostics) {
	renaming := r.newRenaming(stringAttribute(state, "name"), state)
	renaming.To = s.NewName
	isRenamed := s.NewName != "" && s.NewName != renaming.From
	planSawBothNames := s.FormerName != ""
	if !isRenamed || planSawBothNames || s.StartsEmpty {
		return nil
	}

	onServer, err := retained.On(r.Connection.Engine).ReadRenaming(ctx, renaming)
	const destroysOld = true
	if why := whyNotRenamed(renaming, onServer, destroysOld, s.TakesOverData); err == nil && why != "" {
		diags.Append(outcome.Refusal("%s %q: %s\n\nNothing was changed.", r.Noun, s.NewName, why))
	}
	return diags
}
