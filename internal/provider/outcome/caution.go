package outcome

import (
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Caution returns a warning for a version change that needs preparation or can't be rolled back.
func Caution(noun string, p plan.Plan) diag.Diagnostics {
	if p.Caution == "" {
		return nil
	}
	versions := ""
	if p.From != "" && p.To != "" && p.From != p.To {
		versions = p.From + " → " + p.To + ": "
	}
	return diag.Diagnostics{diag.NewWarningDiagnostic("Version change", fmt.Sprintf("%s %q: %s%s.", noun, p.App, versions, p.Caution))}
}
