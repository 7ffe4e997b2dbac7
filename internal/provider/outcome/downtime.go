package outcome

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Downtime returns a warning for a planned rollout with downtime. The title names the App, because the CLI shows only the first of several
// warnings with the same title. estimate is nil if the server was not asked.
func Downtime(noun string, p plan.Plan, estimate *preflight.Estimate) app.Warnings {
	if p.Downtime == "" {
		return nil
	}
	reason := ""
	duration := p.Downtime
	expected := ""
	if p.Reason != "" {
		reason = " because " + p.Reason
	}
	if estimate != nil {
		duration, expected = estimate.Summary(), " "+estimate.String()
	} else if p.TakesRestorePoint() {
		reason += ". This time excludes snapshots of volumes, which in some pools take longer with more data"
	}
	text := app.UnlessReplaced + fmt.Sprintf("the update causes downtime%s.%s", reason, expected)
	if len(p.Owned) > 0 {
		text += fmt.Sprintf("\n\nUpstream App %s also stops, for the restore point.", inventory.Joined(p.Owned))
	}
	return app.Warnings{{Title: fmt.Sprintf("%s %q%s%s", noun, p.App, app.WillBeDown, duration), Text: text, Kind: app.DowntimeNotice}}
}

// Measured returns a line for the log with the measured downtime of each replica.
func Measured(r rollout.Result) (lines []string) {
	for _, key := range slices.SortedFunc(maps.Keys(r.Downtime), app.CompareKeys) {
		name := "replica " + key
		if m := r.App.Replicas[key]; m != nil && m.Active != nil {
			name = "instance " + m.Active.Name
		}
		lines = append(lines, fmt.Sprintf("%s was down for %s", name, r.Downtime[key].Round(100*time.Millisecond)))
	}
	return lines
}
