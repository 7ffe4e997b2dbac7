package workload

import (
	"cmp"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file handles the argument "version", which the provider computes from the image unless the user sets it.
//
// An import needs special care. `terraform plan -generate-config-out` writes out each argument that is not null after the import and its first refresh,
// even if the provider has computed it. A version written that way would then apply to all later images. Computed arguments therefore stay null until the
// second refresh.

// keepImportPlanEmpty makes the plan of a freshly imported resource empty if its only changes would be to fill in computed arguments. Such a resource is
// recognized by its null rollout_plan.
func keepImportPlanEmpty(req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	prior := attributesOf(req.State.Raw)
	if req.State.Raw.IsNull() || !prior["rollout_plan"].IsNull() {
		return
	}

	// Undo the changes to on_destroy and to the computed arguments, and see whether any other change remains.
	planned, written := attributesOf(resp.Plan.Raw), attributesOf(req.Config.Raw)
	planned[onDestroy] = prior[onDestroy]
	for name, a := range req.Plan.Schema.GetAttributes() {
		if a.IsOptional() && written[name].IsNull() && prior[name].IsNull() {
			planned[name] = prior[name]
		}
	}
	if tftypes.NewValue(req.State.Raw.Type(), planned).Equal(req.State.Raw) {
		resp.Plan.Raw = req.State.Raw
	}
}

// versionOf returns the version in state, or computes it if an import has left it null. d holds the arguments of that state, and observed is the workload
// as it was read from the server.
func versionOf(state *Common, d *Draft, observed inventory.App) types.String {
	isFreshlyImported := state.RolloutPlan.IsNull()
	if !state.Version.IsNull() || !isFreshlyImported {
		return state.Version
	}

	onInstance := ""
	if i := observed.First(); i != nil && state.Image.IsNull() { // the import found no stored arguments, so use the version recorded on the instance
		onInstance = i.Tags.Version
	}
	return outcome.Text(cmp.Or(d.Want.App.Version, onInstance))
}

// refuseStaleVersion returns an error if the argument "version" matched the version in the image's tag, and the user has changed only the tag.
func (p *Planning) refuseStaleVersion() diag.Diagnostics {
	inTag := func(image string) string {
		parsed, _ := version.ParseImage(image) // an invalid name has no version
		return parsed.VersionFor(p.Plan.Versions)
	}
	previous, current := p.PriorDraft.Want.App, p.Draft.Want.App
	from, to := inTag(previous.Image), inTag(current.Image)
	if from == "" || to == "" || from == to || current.Version != from {
		return nil
	}

	return diag.Diagnostics{outcome.RefusalAt("version", "The image changes from %s to %s, but version is still %[1]q, which would hide a "+
		"downgrade or a major change. Remove version, or change it too.", from, to)}
}
