package function

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/function"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// ClassifyChange implements provider::homelabops::classify_change.
type ClassifyChange struct{ types *renderer.Registry }

// NewClassifyChange returns the classify_change function for the given App types.
func NewClassifyChange(types *renderer.Registry) function.Function {
	return &ClassifyChange{types: types}
}

// Metadata implements function.Function.
func (*ClassifyChange) Metadata(_ context.Context, _ function.MetadataRequest, resp *function.MetadataResponse) {
	resp.Name = "classify_change"
}

// Definition implements function.Function.
func (f *ClassifyChange) Definition(_ context.Context, _ function.DefinitionRequest, resp *function.DefinitionResponse) {
	resp.Definition = function.Definition{
		Summary:             "Classify a version change",
		MarkdownDescription: "Returns the kind of a version change for an App type: `same`, `patch`, `minor`, `major`, `downgrade`, or `unknown` if the versions can't be compared. `rollout_plan.change` shows the same value.",
		Parameters:          stepParameters(f.types),
		Return:              function.StringReturn{},
	}
}

// Run implements function.Function.
func (f *ClassifyChange) Run(ctx context.Context, req function.RunRequest, resp *function.RunResponse) {
	policy, from, to, err := readStep(ctx, f.types, req)
	if err != nil {
		resp.Error = err
		return
	}
	change, _ := version.Classify(policy, from, to)
	resp.Error = resp.Result.Set(ctx, string(change))
}
