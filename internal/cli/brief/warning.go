package brief

import (
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// The provider names the resource in the title and in the text of a warning, because Terraform folds warnings with the same title.
var (
	subjectInTitle = regexp.MustCompile(` \((apply of |destroy of )?(App|instance|stack|backup|monitor|network|Docker socket) "[^"]*"\)$`)
	subjectInText  = regexp.MustCompile(`^(App|Instance|Stack|Backup|Monitor|Network|Docker socket) "[^"]*":\s`)
)

// ofLoss has the titles for Message.IsLoss.
var ofLoss = []string{
	"Data will be restored", "Root disk will be replaced", "The renamed resource starts without data", "The new resource starts without data",
	"Old copy is deleted", "Node is given up", "Changes to a file are lost", "Data is not copied to the folder", "Data is not copied to the volume",
	"Volume will start empty", "Interrupted update", app.GoneTitle, app.DeletedFileTitle,
}

// MessageOf returns a diagnostic without the words that only repeat its place.
func MessageOf(d terraform.Diagnostic) Message {
	m := Message{Severity: d.Severity, Place: d.Place(), Title: mask.Plain(d.Summary), Text: mask.Plain(d.Detail)}
	if d.Address != "" {
		m.Title = subjectInTitle.ReplaceAllString(m.Title, "")
		m.Text = subjectInText.ReplaceAllString(m.Text, "")
	}
	return m
}

// IsHold reports whether the message says that a build is not installed, or not yet.
func (m Message) IsHold() bool { return m.Title == app.HeldTitle || m.Title == app.WaitsTitle }

// IsLoss reports whether the message says that data is deleted, overwritten or left behind.
func (m Message) IsLoss() bool { return slices.Contains(ofLoss, m.Title) }

// IsDowntime reports whether the message describes the downtime of an update.
func (m Message) IsDowntime() bool {
	return m.Severity == "warning" && strings.Contains(m.Title, app.WillBeDown)
}

func (r *Resource) addWarning(m Message) {
	hasParagraph := func(title string) bool { return strings.Contains(m.Text, "\n\n"+title+": ") }
	r.Deletes = r.Deletes || m.IsLoss() || slices.ContainsFunc(ofLoss, hasParagraph)

	r.isRisky = r.isRisky || m.Title == app.UnprotectedTitle || m.Title == app.ExposedTitle

	switch {
	case m.IsDowntime() && r.Action == Replace: // it describes the update that Terraform has planned first
	case m.IsDowntime():
		_, r.Downtime, _ = strings.Cut(m.Title, app.WillBeDown)
		r.Summary = withDowntime(r.Summary, r.Downtime, m.Text)
		r.Notes = append(r.Notes, strings.Split(m.Text, "\n\n")[1:]...)
	case m.IsHold():
		r.Held = append(r.Held, m.Items()...)
	case m.Title == compose.Differs:
		r.Differences = append(r.Differences, m.Items()...)
	case m.Title == compose.Ignored:
		r.Differences = append(r.Differences, withoutEffect+strings.Join(m.Items(), " "))
	default:
		r.Warnings = append(r.Warnings, m)
		slices.SortStableFunc(r.Warnings, func(a, b Message) int { return b.urgency() - a.urgency() })
	}
}

// urgency sorts a loss of data first, and then a loss of protection, so that long routine warnings don't bury them.
func (m Message) urgency() int {
	switch {
	case m.IsLoss():
		return 2
	case m.Title == app.UnprotectedTitle, m.Title == app.ExposedTitle:
		return 1
	}
	return 0
}

// withoutEffect begins the entry of Resource.Differences that names the ignored keys of a Compose file.
const withoutEffect = "without effect: "

// withDowntime completes a summary from the warning about its downtime.
func withDowntime(summary, duration, warning string) string {
	description, _, _ := strings.Cut(warning, "\n\n")
	if strings.Contains(description, app.ClientsWait) {
		duration += " while clients wait"
	}
	if strings.Contains(description, app.ForRestorePoint) {
		duration += ", with a restore point"
		summary = strings.Replace(summary, "recreate, "+plan.WithDowntime, plan.WithDowntime, 1)
	}
	if strings.Contains(summary, plan.WithDowntime) {
		return strings.Replace(summary, plan.WithDowntime, "down for "+duration, 1)
	}
	return summary + "; down for " + duration
}

// Items returns the texts that the provider has joined under one title.
func (m Message) Items() []string {
	if list, isList := strings.CutPrefix(m.Text, "- "); isList {
		return strings.Split(list, "\n- ")
	}
	return []string{m.Text}
}
