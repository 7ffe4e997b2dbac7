package workload

import (
	"context"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// planValue returns the value of the attribute rollout_plan, including its one-line summary of the change. prior is the attribute's value in the state,
// and edits lists the arguments that the user has changed. Summaries are numbered on from prior, because Terraform would hide a summary that repeats.
func planValue(p plan.Plan, isNew bool, prior types.Object, edits argument.Edits) types.Object {
	switch {
	case isNew:
		newVersion := p.To // may be empty
		return outcome.Plan(p, isNew, outcome.Summary(prior, strings.TrimSpace("create "+newVersion)))
	case edits.IsIncomplete: // the list of edits is incomplete until the apply
		return outcome.Plan(p, isNew, types.StringUnknown())
	}
	return outcome.Plan(p, isNew, outcome.Summary(prior, p.Summary(edits.Names)))
}

// summarizeStop sets rollout_plan.summary for a plan that stops the workload, and leaves the other fields at their prior values. It does nothing if
// rollout_plan is null, as it is after an import.
func summarizeStop(ctx context.Context, planned *tfsdk.Plan) diag.Diagnostics {
	var prior types.Object
	at := path.Root("rollout_plan")
	if diags := planned.GetAttribute(ctx, at, &prior); diags.HasError() || prior.IsNull() {
		return diags
	}
	return planned.SetAttribute(ctx, at.AtName("summary"), outcome.Summary(prior, "stop, down while running = false"))
}
