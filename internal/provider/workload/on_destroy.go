package workload

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// For a replacement, Terraform asks the provider to plan no destroy. So the state has the effects of a destroy, and the plan shows them from there.
const onDestroy = "on_destroy"

const (
	deletesInstances = "deletes its instances, with all files outside volumes"
	deletesNoVolume  = deletesInstances + "; deletes no volume"
	deletesVolumes   = deletesInstances + "; deletes the DATA of volume "
)

// OnDestroyAttribute returns the schema of the attribute on_destroy.
func OnDestroyAttribute() schema.Attribute {
	return schema.StringAttribute{
		Computed:            true,
		MarkdownDescription: "What a destroy or a replacement deletes, as of the last refresh. Its wording may change.",
	}
}

// describeDestroy sets on_destroy in a state. It keeps a known value if the volumes can't be read.
func (r *Lifecycle) describeDestroy(ctx context.Context, name string, state *tfsdk.State) diag.Diagnostics {
	former := textOf(state.Raw, onDestroy)
	if former == deletesNoVolume && attributesOf(state.Raw)["volumes"].IsNull() {
		return nil // only an apply with volumes can change that, and checkOnDestroy notices one that was killed
	}

	text, err := r.effectsOfDestroy(ctx, name)
	if err != nil && former != "" {
		return nil
	}
	return state.SetAttribute(ctx, path.Root(onDestroy), text)
}

func (r *Lifecycle) effectsOfDestroy(ctx context.Context, name string) (string, error) {
	if r.noun == "stack" { // its volumes have no argument retain
		return deletesNoVolume, nil
	}

	doomed, err := r.Connection.Reader.VolumesToDelete(ctx, name)
	if err != nil {
		return deletesInstances + "; deletes the DATA of any volume that has had retain = false", err
	}

	if len(doomed) == 0 {
		return deletesNoVolume, nil
	}
	return deletesVolumes + strings.Join(doomed, ", "), nil
}

// checkOnDestroy refuses to delete data that the plan has not named, as after a killed apply or with an old saved plan. It then corrects the
// state, so that the next plan names the data.
func (r *Lifecycle) checkOnDestroy(ctx context.Context, name string, state *tfsdk.State) diag.Diagnostics {
	planned := textOf(state.Raw, onDestroy)
	list, namesVolumes := strings.CutPrefix(planned, deletesVolumes)
	if r.noun == "stack" || (!namesVolumes && planned != deletesNoVolume) { // any other plan has said that it may delete data
		return nil
	}

	doomed, _ := r.Connection.Engine.VolumesToDelete(ctx, name) // the destroy reads them too, and reports the error
	unnamed := slices.DeleteFunc(slices.Clone(doomed), func(volume string) bool { return slices.Contains(strings.Split(list, ", "), volume) })
	if len(unnamed) == 0 {
		return nil
	}

	diags := state.SetAttribute(ctx, path.Root(onDestroy), deletesVolumes+strings.Join(doomed, ", "))
	diags.AddError("Plan is stale", fmt.Sprintf("%s %q: the destroy would delete the data of volume %s, which its plan has not named.\n\n"+
		"Nothing was changed. Run the command again: its plan now names that volume.", r.Noun, name, strings.Join(unnamed, ", ")))
	return diags
}

// planOnDestroy keeps the attribute out of the plan of an update that changes no volume and no replica.
func planOnDestroy(req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	prior, planned := attributesOf(req.State.Raw), attributesOf(resp.Plan.Raw)
	if req.State.Raw.IsNull() || resp.Plan.Raw.IsNull() || planned[onDestroy].IsKnown() {
		return
	}

	for _, argument := range []string{"name", "volumes", "replicas"} {
		if value, has := planned[argument]; has && !value.Equal(prior[argument]) {
			return
		}
	}
	planned[onDestroy] = prior[onDestroy]
	resp.Plan.Raw = tftypes.NewValue(resp.Plan.Raw.Type(), planned)
}
