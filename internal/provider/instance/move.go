package instance

import (
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
)

// MoveState implements resource.ResourceWithMoveState. It supports moves from incus_instance of the provider lxc/incus. After the move, the
// instance is treated like an imported instance.
func (r *Resource) MoveState(context.Context) []resource.StateMover {
	return []resource.StateMover{{StateMover: r.moveFromIncus}}
}

func (r *Resource) moveFromIncus(ctx context.Context, req resource.MoveStateRequest, resp *resource.MoveStateResponse) {
	// OpenTofu 1.11 sends only the name of the provider, not its address.
	fromIncus := req.SourceProviderAddress == "incus" || strings.HasSuffix(req.SourceProviderAddress, "lxc/incus")
	if req.SourceTypeName != "incus_instance" || !fromIncus {
		return // not supported
	}
	if req.SourceRawState == nil {
		resp.Diagnostics.AddError("Instance can't be moved", "The state of the incus_instance is missing. Please report this as a bug.")
		return
	}
	from, err := readSource(req.SourceSchemaVersion, req.SourceRawState.JSON)
	if err != nil {
		resp.Diagnostics.AddError("Instance can't be moved", fmt.Sprintf("Could not read the state of the incus_instance: %s. Import the instance instead.", err))
		return
	}
	nothing, diags := blank(ctx, resp.TargetState)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	d := describe(from.instance(), nothing, true)
	d.readContainer(from.instance().Config, nil) // the state has only the keys that the user has set
	d.Image = types.StringValue(from.Image)
	d.Files = from.files(ctx, d.Files)
	if from.Project != "" {
		d.ID = types.StringValue(from.Project + "/" + from.Name) // lets the next refresh check the project against the provider's
	}
	if why := from.withoutImage(); why != "" {
		d.refuse("%s", why)
	} else {
		for _, p := range newDraft(ctx, &d.model).Diagnostics() {
			d.refuse("%s: %s", p.Summary(), p.Detail())
		}
	}
	if len(d.problems) > 0 {
		resp.Diagnostics.AddError("Instance can't be moved", fmt.Sprintf("incus_instance %q has settings that homelabops_instance does not support:\n- %s\n\nNothing was changed.", from.Name, strings.Join(d.problems, "\n- ")))
		return
	}
	if left := from.notMoved(); len(left) > 0 {
		resp.Diagnostics.AddWarning("Some settings were not moved", fmt.Sprintf("Instance %q: these settings of incus_instance were not moved:\n- %s", from.Name, strings.Join(left, "\n- ")))
	}
	resp.Diagnostics.Append(resp.TargetState.Set(ctx, &d.model)...)
	resp.Diagnostics.Append(workload.Takeover{Pending: true, Images: []string{from.Image}, Moved: true}.Remember(ctx, resp.TargetPrivate)...)
}
