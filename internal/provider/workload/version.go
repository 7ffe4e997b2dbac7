package workload

import (
	"cmp"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// `terraform plan -generate-config-out` writes each argument that is not null after an import and its first refresh, also one that the provider
// has computed. Such a version would then hold for all later images. So computed arguments stay null until the second refresh.

// keepImported plans no change if the plan would only fill in the computed arguments of an import.
func keepImported(req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	prior := attributesOf(req.State.Raw)
	if req.State.Raw.IsNull() || !prior["rollout_plan"].IsNull() {
		return
	}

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

// versionOf returns the version in a state, and computes it if an import has left it out. d has the arguments of that state.
func versionOf(state *Common, d *Draft, seen inventory.App) types.String {
	if !state.Version.IsNull() || !state.RolloutPlan.IsNull() {
		return state.Version
	}

	tagged := ""
	if i := seen.First(); i != nil && state.Image.IsNull() { // the instances have no stored arguments
		tagged = i.Tags.Version
	}
	return outcome.Text(cmp.Or(d.Want.App.Version, tagged))
}

// warnOfStaleVersion warns if the argument version has repeated the image's tag, and only the tag changes.
func (p *Planning) warnOfStaleVersion() {
	inTag := func(image string) string {
		parsed, _ := version.ParseImage(image) // an invalid name has no version
		return parsed.VersionFor(p.Plan.Versions)
	}
	was, is := p.Before.Want.App, p.Draft.Want.App
	from, to := inTag(was.Image), inTag(is.Image)
	if from == "" || to == "" || from == to || is.Version != from {
		return
	}

	p.Warnings = append(p.Warnings, app.Warningf("Version differs from the image", "the image changes from %s to %s, "+
		"but version is still %[1]q. The plan therefore sees no change of version, not even a downgrade. Remove version.", from, to))
}
