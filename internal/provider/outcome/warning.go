package outcome

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Warnings returns warnings as diagnostics. It joins warnings with the same title, because the CLI shows only the first warning of each title.
func Warnings(noun, name string, warnings app.Warnings) diag.Diagnostics {
	var titles []string
	texts := map[string][]string{}
	for _, w := range joinToDowntime(warnings) {
		if !slices.Contains(titles, w.Title) {
			titles = append(titles, w.Title)
		}
		texts[w.Title] = append(texts[w.Title], w.Body())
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
func joinToDowntime(warnings app.Warnings) app.Warnings {
	others := slices.DeleteFunc(slices.Clone(warnings), func(w app.Warning) bool { return w.Kind == app.RoutineNotice })
	at := slices.IndexFunc(others, func(w app.Warning) bool { return w.Kind == app.DowntimeNotice })
	if at < 0 {
		return warnings
	}
	for _, w := range warnings {
		if w.Kind == app.RoutineNotice {
			others[at].Text += "\n\n" + w.String()
		}
	}
	return others
}
