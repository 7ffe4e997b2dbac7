package brief

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file attaches the provider's warnings to the resources in the short form of a plan.

// These patterns match the resource name that the provider adds to the title and text of a warning. The provider adds it because Terraform
// merges warnings that have the same title.
var (
	resourceInTitle = regexp.MustCompile(` \((apply of |destroy of )?(App|instance|stack|backup|monitor|network|Docker socket) "[^"]*"\)$`)
	resourceInText  = regexp.MustCompile(`^(App|Instance|Stack|Backup|Monitor|Network|Docker socket) "[^"]*":\s`)
)

// MessageOf converts a diagnostic to a Message. If the diagnostic has a resource address, the redundant resource name is removed from its text.
func MessageOf(d terraform.Diagnostic) Message {
	m := Message{Severity: d.Severity, Location: d.Location(), Title: mask.Plain(d.Summary), Text: mask.Plain(d.Detail)}
	if d.Address != "" {
		m.Title = resourceInTitle.ReplaceAllString(m.Title, "")
		m.Text = resourceInText.ReplaceAllString(m.Text, "")
	}
	return m
}

// IsHeldUpdate reports whether the message says that a new image build is held back, or is waiting for min_age.
func (m Message) IsHeldUpdate() bool { return m.Title == app.HeldTitle || m.Title == app.WaitsTitle }

// IsDataLoss reports whether the message says that data is deleted, overwritten or left behind.
func (m Message) IsDataLoss() bool { return app.ConcernOf(m.Title) == app.DataLoss }

// IsDowntime reports whether the message describes the downtime of an update.
func (m Message) IsDowntime() bool {
	return m.Severity == "warning" && strings.Contains(m.Title, app.WillBeDown)
}

// addWarning adds a warning to the resource. Routine warnings are merged into the summary or the notes, and the others are kept in Warnings.
func (r *Resource) addWarning(m Message) {
	r.IsDestructive = r.IsDestructive || m.IsDataLoss()
	r.isRisky = r.isRisky || app.ConcernOf(m.Title) == app.Risk

	switch {
	case m.IsDowntime() && r.Action == Replace: // drop it: it describes an update, but Terraform has since chosen to replace the resource
	case m.IsDowntime(): // the title ends with the duration; the first paragraph describes the update, and the others are notes
		_, r.Downtime, _ = strings.Cut(m.Title, app.WillBeDown)
		r.Summary = withDowntime(r.Summary, r.Downtime, m.Text)
		r.Notes = append(r.Notes, strings.Split(m.Text, "\n\n")[1:]...)
	case m.IsHeldUpdate():
		r.HoldReasons = append(r.HoldReasons, m.Items()...)
	case m.Title == compose.Differs: // differences from Docker
		r.Differences = append(r.Differences, m.Items()...)
	case m.Title == compose.Ignored: // Compose keys that have no effect
		r.Differences = append(r.Differences, ignoredKeysPrefix+strings.Join(m.Items(), " "))
	default:
		r.Warnings = append(r.Warnings, m)
		slices.SortStableFunc(r.Warnings, func(a, b Message) int { return cmp.Compare(app.ConcernOf(b.Title), app.ConcernOf(a.Title)) })
	}
}

// ignoredKeysPrefix starts the entry of Resource.Differences that lists the ignored keys of a Compose file.
const ignoredKeysPrefix = "without effect: "

// withDowntime adds the expected downtime to a summary, with details from the text of the downtime warning. The duration replaces the summary's
// general phrase about downtime (plan.WithDowntime), or is appended if the summary has no such phrase.
func withDowntime(summary, duration, warning string) string {
	description, _, _ := strings.Cut(warning, "\n\n")
	if strings.Contains(description, app.ClientsWait) {
		duration += " while clients wait"
	}
	if strings.Contains(description, app.ForRestorePoint) {
		duration += ", with a restore point"
		// Shorten "recreate, with downtime" to the phrase that is replaced below.
		summary = strings.Replace(summary, "recreate, "+plan.WithDowntime, plan.WithDowntime, 1)
	}
	if strings.Contains(summary, plan.WithDowntime) {
		return strings.Replace(summary, plan.WithDowntime, "down for "+duration, 1)
	}
	return summary + "; down for " + duration
}

// Items splits a message whose text is a bulleted list into its items. Any other text is returned as a single item.
func (m Message) Items() []string {
	if list, isList := strings.CutPrefix(m.Text, "- "); isList {
		return strings.Split(list, "\n- ")
	}
	return []string{m.Text}
}
