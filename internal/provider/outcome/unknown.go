package outcome

import (
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file writes the warnings for a plan whose configuration contains values that are known only during the apply.

// Incomplete is the title of the warnings about unknown values.
const Incomplete = "Plan is incomplete"

// Gap describes what a plan could not check because of unknown values.
type Gap struct {
	Values   []string // the names of the unknown values, such as `variables["PASSWORD"]`
	Checked  bool     // the checks have run, with assumed values in place of the unknown values
	Exists   bool     // the workload already exists, so the plan is an update
	Restores bool     // the argument restore_point changes, or may change
}

// Warning returns the warning that tells the user what the plan could not check.
func (g Gap) Warning() app.Warning {
	sentences := []string{fmt.Sprintf("only the apply knows %s.", inventory.Joined(g.Values))}
	switch {
	case g.Checked && g.Exists:
		sentences = append(sentences, "This plan assumes a change there, and has checked all but the new value.")
	case g.Checked:
		sentences = append(sentences, "This plan has checked all but that value.")
	case g.Exists:
		sentences = append(sentences, "This plan could not check the change, which may stop and replace all instances.")
	default:
		sentences = append(sentences, "This plan could not check the creation.")
	}
	if g.Exists && g.Restores {
		sentences = append(sentences, "With another restore_point, the apply returns to earlier data.")
	}

	sentences = append(sentences, "The apply checks again before it changes this resource, but doesn't ask again. "+
		"For a complete plan, first apply the resource that has the value, with -target.")
	return app.Warning{Title: Incomplete, Text: strings.Join(sentences, " ")}
}

// ErrorsAsWarning merges all errors in diags into one warning, and keeps the other warnings. It is for a plan that was checked with assumed values, whose
// errors may not occur with the real values.
func ErrorsAsWarning(diags diag.Diagnostics) diag.Diagnostics {
	var details []string
	for _, d := range diags.Errors() {
		details = append(details, strings.TrimSpace(strings.TrimSuffix(d.Detail(), "Nothing was changed.")))
	}

	all := diags.Warnings()
	if len(details) > 0 {
		all.AddWarning("Apply may be refused", strings.Join(details, "\n\n")+"\n\nThis plan lacks some values. The apply decides when it has them.")
	}
	return all
}
