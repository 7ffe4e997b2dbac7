package outcome

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// PlanAttribute returns the schema of rollout_plan. The attribute keeps its value after the apply: if it became null, outputs that
// refer to it would change or fail in the next plan.
func PlanAttribute() schema.Attribute {
	return schema.SingleNestedAttribute{
		Computed:            true,
		MarkdownDescription: "Planned or most recent change.",
		Attributes: map[string]schema.Attribute{
			"change":   schema.StringAttribute{Computed: true, MarkdownDescription: "Either `create` or the kind of version change, such as `patch` or `minor`."},
			"from":     schema.StringAttribute{Computed: true, MarkdownDescription: "Version before the change. Null if unknown."},
			"to":       schema.StringAttribute{Computed: true, MarkdownDescription: "Version after the change. Null if unknown."},
			"strategy": schema.StringAttribute{Computed: true, MarkdownDescription: "[Update strategy](../guides/rollout-rules.md), such as `blue-green`."},
			"downtime": schema.StringAttribute{Computed: true, MarkdownDescription: "Expected downtime, such as `up to 5m`. Null if none."},
			"summary":  SummaryAttribute("#2: 1.28.0 → 1.28.1 (patch), blue-green, no downtime; changed: image"),
		},
	}
}

type planModel struct {
	Change   types.String `tfsdk:"change"`
	From     types.String `tfsdk:"from"`
	To       types.String `tfsdk:"to"`
	Strategy types.String `tfsdk:"strategy"`
	Downtime types.String `tfsdk:"downtime"`
	Summary  types.String `tfsdk:"summary"`
}

// PlanType is the type of rollout_plan.
var PlanType = types.ObjectType{AttrTypes: map[string]attr.Type{
	"change": types.StringType, "from": types.StringType, "to": types.StringType, "strategy": types.StringType,
	"downtime": types.StringType, "summary": types.StringType,
}}

// Plan converts p to the Terraform value of rollout_plan. Set fresh if the plan creates the workload.
func Plan(p plan.Plan, fresh bool, summary types.String) types.Object {
	change, strategy := string(p.Change), string(p.Strategy)
	if fresh {
		change, strategy = "create", "create" // Terraform hides unchanged values, so use a value that the first update always changes
	}
	value, diags := types.ObjectValueFrom(context.Background(), PlanType.AttrTypes, planModel{
		Change: types.StringValue(change), From: Text(p.From), To: Text(p.To),
		Strategy: types.StringValue(strategy), Downtime: Text(p.Downtime), Summary: summary,
	})
	if diags.HasError() {
		return types.ObjectUnknown(PlanType.AttrTypes)
	}
	return value
}

// SummaryAttribute returns the schema of rollout_plan.summary.
func SummaryAttribute(example string) schema.Attribute {
	return schema.StringAttribute{
		Computed:            true,
		MarkdownDescription: "The change [in one line](../guides/rollout-rules.md#read-a-plan), such as `" + example + "`. Its wording may change.",
	}
}

// Summary returns rollout_plan.summary. Terraform hides what is the same as in the prior rollout_plan, so each change gets the next number.
func Summary(prior types.Object, text string) types.String {
	number := 0
	last, _ := prior.Attributes()["summary"].(types.String)
	_, _ = fmt.Sscanf(last.ValueString(), "#%d", &number) // earlier releases have no summary
	return types.StringValue(fmt.Sprintf("#%d: %s", number+1, text))
}
