package function

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/function"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// CheckChange implements provider::homelabops::check_change.
type CheckChange struct{ types *renderer.Registry }

// NewCheckChange returns the check_change function for the given App types.
func NewCheckChange(types *renderer.Registry) function.Function { return &CheckChange{types: types} }

// Metadata implements function.Function.
func (*CheckChange) Metadata(_ context.Context, _ function.MetadataRequest, resp *function.MetadataResponse) {
	resp.Name = "check_change"
}

// Definition implements function.Function.
func (f *CheckChange) Definition(_ context.Context, _ function.DefinitionRequest, resp *function.DefinitionResponse) {
	resp.Definition = function.Definition{
		Summary: "Check whether a version change is supported",
		MarkdownDescription: "Checks whether an App type supports a version change. Returns an object: `change` is the result of `classify_change`, " +
			"and `allowed` is true if the change is supported. If not, `reason` says why and `way_out` says what to do instead. " +
			"`caution` is a warning about a supported change. Attributes that do not apply are null.\n\n" +
			"If the versions can't be compared, `change` is `unknown` and `allowed` is true. " +
			"The plan still [refuses unknown versions](../guides/rollout-rules.md#version-rules) for the strategies `switchover` and `quorum`.",
		Parameters: stepParameters(f.types),
		Return:     function.ObjectReturn{AttributeTypes: verdictAttributes()},
	}
}

func verdictAttributes() map[string]attr.Type {
	return map[string]attr.Type{
		"change": types.StringType, "allowed": types.BoolType, "reason": types.StringType, "way_out": types.StringType, "caution": types.StringType,
	}
}

type verdict struct {
	Change  string  `tfsdk:"change"`
	Allowed bool    `tfsdk:"allowed"`
	Reason  *string `tfsdk:"reason"`
	WayOut  *string `tfsdk:"way_out"`
	Caution *string `tfsdk:"caution"`
}

// Run implements function.Function.
func (f *CheckChange) Run(ctx context.Context, req function.RunRequest, resp *function.RunResponse) {
	policy, from, to, err := readStep(ctx, f.types, req)
	if err != nil {
		resp.Error = err
		return
	}
	change, _ := version.Classify(policy, from, to)
	v := version.CheckStep(policy, from, to)
	resp.Error = resp.Result.Set(ctx, verdict{
		Change: string(change), Allowed: v.Allowed, Reason: part(v.Reason), WayOut: part(v.WayOut), Caution: part(v.Caution),
	})
}
