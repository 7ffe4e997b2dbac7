package function

import (
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/function"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// stepParameters returns the parameters of check_change and classify_change.
func stepParameters(types *renderer.Registry) []function.Parameter {
	return []function.Parameter{
		function.StringParameter{Name: "type", MarkdownDescription: "App type: `" + strings.Join(types.Types(), "`, `") + "`."},
		function.StringParameter{Name: "from", MarkdownDescription: "Current version."},
		function.StringParameter{Name: "to", MarkdownDescription: "New version."},
	}
}

func readStep(ctx context.Context, types *renderer.Registry, req function.RunRequest) (policy *version.Policy, from, to string, failure *function.FuncError) {
	var appType string
	if failure = req.Arguments.Get(ctx, &appType, &from, &to); failure != nil {
		return nil, "", "", failure
	}
	kind, err := types.Get(appType)
	if err != nil {
		return nil, "", "", function.NewArgumentFuncError(0, fmt.Sprintf("%s.", err))
	}
	return kind.Type().Versions, from, to, nil
}
