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

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
)

// This file maintains the computed attribute on_destroy, which tells the user what a destroy would delete. A warning can't do that, because Terraform
// doesn't ask the provider to plan the destroy that is part of a replacement. The description is therefore kept in the state, from where the plan shows
// it. A destroy deletes only the volumes that have the argument retain = false.

const onDestroy = "on_destroy"

// The values of on_destroy. deletesVolumes is followed by the names of the volumes, which checkOnDestroy parses.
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

// updateOnDestroy sets on_destroy in state. If the volumes can't be read, it reports no error: it keeps the previous value or, if there is none, sets a
// text that assumes the worst.
func (r *Lifecycle) updateOnDestroy(ctx context.Context, name string, state *tfsdk.State) diag.Diagnostics {
	former := stringAttribute(state.Raw, onDestroy)
	if former == deletesNoVolume && attributesOf(state.Raw)["volumes"].IsNull() {
		// The workload has no volumes, so skip the request. Only an apply that adds volumes can change the value.
		// If such an apply was killed, checkOnDestroy notices its volumes.
		return nil
	}

	text, err := r.effectsOfDestroy(ctx, name)
	if err != nil && former != "" {
		return nil
	}
	return state.SetAttribute(ctx, path.Root(onDestroy), text)
}

// effectsOfDestroy returns the value of on_destroy for the named workload. Along with an error, it returns a text that assumes the worst.
func (r *Lifecycle) effectsOfDestroy(ctx context.Context, name string) (string, error) {
	if r.noun == "stack" { // a stack has no retain = false, so its volumes are always kept
		return deletesNoVolume, nil
	}

	toDelete, err := retained.On(r.Connection.Reader).VolumesToDelete(ctx, name)
	if err != nil {
		return deletesInstances + "; deletes the DATA of any volume that has had retain = false", err
	}

	if len(toDelete) == 0 {
		return deletesNoVolume, nil
	}
	return deletesVolumes + strings.Join(toDelete, ", "), nil
}

// checkOnDestroy returns an error if the destroy would delete a volume that on_destroy didn't list in the plan. That can happen after a killed apply, or
// with an old saved plan. It then corrects the state, so that the next plan lists the volume.
func (r *Lifecycle) checkOnDestroy(ctx context.Context, name string, state *tfsdk.State) diag.Diagnostics {
	planned := stringAttribute(state.Raw, onDestroy)
	list, namesVolumes := strings.CutPrefix(planned, deletesVolumes)
	isExact := namesVolumes || planned == deletesNoVolume // otherwise the plan has said that any volume may be deleted
	if r.noun == "stack" || !isExact {
		return nil
	}

	toDelete, _ := retained.On(r.Connection.Engine).VolumesToDelete(ctx, name) // the destroy reads them too, and reports the error
	unlisted := slices.DeleteFunc(slices.Clone(toDelete), func(volume string) bool { return slices.Contains(strings.Split(list, ", "), volume) })
	if len(unlisted) == 0 {
		return nil
	}

	diags := state.SetAttribute(ctx, path.Root(onDestroy), deletesVolumes+strings.Join(toDelete, ", "))
	diags.AddError("Plan is stale", fmt.Sprintf("%s %q: the destroy would delete the data of volume %s, which its plan has not named.\n\n"+
		"Nothing was changed. Run the command again: its plan now names that volume.", r.Noun, name, strings.Join(unlisted, ", ")))
	return diags
}

// planOnDestroy keeps the prior value of on_destroy if an update changes neither the name, the volumes nor the replicas. Otherwise every update would show
// the attribute as "known after apply".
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
