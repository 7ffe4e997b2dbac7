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

// planValue returns the attribute rollout_plan. prior is its value in the state.
func planValue(p plan.Plan, isNew bool, prior types.Object, edits argument.Edits) types.Object {
	switch {
	case isNew:
		return outcome.Plan(p, true, outcome.Summary(prior, strings.TrimSpace("create "+p.To)))
	case edits.Unknown:
		return outcome.Plan(p, false, types.StringUnknown())
	}
	return outcome.Plan(p, false, outcome.Summary(prior, p.Summary(edits.Names)))
}

// summarizeStop sets the summary in a plan that has the prior rollout_plan. That stays null after an import.
func summarizeStop(ctx context.Context, planned *tfsdk.Plan) diag.Diagnostics {
	var prior types.Object
	at := path.Root("rollout_plan")
	if diags := planned.GetAttribute(ctx, at, &prior); diags.HasError() || prior.IsNull() {
		return diags
	}
	return planned.SetAttribute(ctx, at.AtName("summary"), outcome.Summary(prior, "stop, down while running = false"))
}
