package workload

import (
	"context"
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
		return nil // only an apply with volumes can change that, so a refresh saves the requests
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

	doomed, err := r.Connection.Reader.DoomedVolumes(ctx, name)
	if err != nil {
		return deletesInstances + "; deletes the DATA of any volume that has had retain = false", err
	}

	if len(doomed) == 0 {
		return deletesNoVolume, nil
	}
	return deletesInstances + "; deletes the DATA of volume " + strings.Join(doomed, ", "), nil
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
