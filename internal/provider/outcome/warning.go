package outcome

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Warnings returns warnings as diagnostics. It joins warnings with the same title, because the CLI shows only the first warning of each title.
func Warnings(noun, name string, warnings []plan.Warning) diag.Diagnostics {
	var titles []string
	texts := map[string][]string{}
	for _, w := range joinToDowntime(warnings) {
		if !slices.Contains(titles, w.Title) {
			titles = append(titles, w.Title)
		}
		texts[w.Title] = append(texts[w.Title], w.Text)
	}
	var diags diag.Diagnostics
	for _, title := range titles {
		text := " " + texts[title][0]
		if len(texts[title]) > 1 {
			text = "\n- " + strings.Join(texts[title], "\n- ")
		}
		diags.AddWarning(title, fmt.Sprintf("%s %q:%s", noun, name, text))
	}
	return diags
}

// joinToDowntime makes the routine warnings paragraphs of the warning about downtime, if there is one.
func joinToDowntime(warnings []plan.Warning) []plan.Warning {
	others := slices.DeleteFunc(slices.Clone(warnings), func(w plan.Warning) bool { return w.Kind == inventory.Routine })
	at := slices.IndexFunc(others, func(w plan.Warning) bool { return w.Kind == inventory.Downtime })
	if at < 0 {
		return warnings
	}
	for _, w := range warnings {
		if w.Kind == inventory.Routine {
			others[at].Text += "\n\n" + w.String()
		}
	}
	return others
}
