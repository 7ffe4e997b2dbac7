package backup

import (
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file derives the warnings of a plan, and with them the monitor's alerts, from the statuses that the agents have stored.

// The titles of the warnings.
const (
	FailedTitle     = "Backup failed"
	OverdueTitle    = "Backup is overdue"
	FurtherTitle    = "Further backup failed or is overdue" // Terraform shows only one warning with each title
	CheckTitle      = "Backup check failed"
	LossTitle       = "Backup has lost most of its data"
	TablespaceTitle = "Backup lacks a part of a database"
	LogBehindTitle  = "Backup lacks recent writes"
	LogGapTitle     = "Write-ahead log has a gap"
	LogSurplusTitle = "Repository has too many snapshots"
)

// When formats a time for a message.
func When(at time.Time) string {
	if at.IsZero() {
		return "none"
	}
	return at.UTC().Format("2006-01-02 15:04:05 UTC")
}

// Advice returns a sentence that tells the user how to start a backup.
func (a Agent) Advice() string {
	return fmt.Sprintf("To back up now, run `homelabops backup --project %s`.", a.Settings.Project)
}

// Warnings returns warnings if the owner's backup has failed, is overdue, or lacks data that it needs.
func (all Agents) Warnings(owner string, now time.Time) app.Warnings {
	return append(all.failureWarnings(owner, now), all.Statuses()[owner].DataWarnings()...)
}

// DataWarnings returns warnings if the latest successful backup has lost most of its data, or lacks a part of a database.
func (s Status) DataWarnings() (all app.Warnings) {
	if s.Loss != "" {
		all = append(all, app.Warning{Title: LossTitle, Brief: "has lost most of its data", Text: s.Loss + "."})
	}
	if len(s.Tablespaces) > 0 {
		text := fmt.Sprintf("PostgreSQL has a tablespace or its write-ahead log in %s, which is in no backup. A restored database would be incomplete. "+
			"Move that data to the volume with the database, drop the tablespace, and back up again.", strings.Join(s.Tablespaces, ", "))
		all = append(all, app.Warning{Title: TablespaceTitle, Brief: "lacks a part of a database", Text: text})
	}
	return all
}

// failureWarnings returns a warning if an owner's backup has failed or is overdue.
func (all Agents) failureWarnings(owner string, now time.Time) app.Warnings {
	status := all.Statuses()[owner]

	// Find the node whose agent recorded this status.
	node := ""
	for _, a := range all {
		if own, has := a.Statuses()[owner]; has && own.Began.Equal(status.Began) {
			node = a.Node()
		}
	}

	a, err := all.On(node) // if no agent runs there, err becomes the warning
	since := status.LastSuccess
	// A backup is overdue relative to the last successful one. If there is none, count from the agent's creation or its latest run, whichever is later. A
	// run that had seen the owner would have left a status, so an owner without a status is newer than that run, and has missed no backup before it.
	if since.IsZero() {
		since = a.CreatedAt
		if began := a.Statuses()[WholeRun].Began; began.After(since) {
			since = began
		}
	}
	if recovered := all.RecoveredAt(owner); recovered.After(since) { // a new server has missed no backup before its recovery
		since = recovered
	}

	warning := app.Warning{Title: OverdueTitle, Brief: "is overdue"}
	switch last := "Last good backup: " + When(status.LastSuccess) + "."; {
	case err != nil:
		warning.Text = fmt.Sprintf("%s. %s", err, last)
	case status.Error != "":
		warning.Title, warning.Brief = FailedTitle, "has failed"
		warning.Text = fmt.Sprintf("%s\n\n%s %s", status.Error, last, a.Advice())
	case !a.Settings.Overdue(since, now):
		return nil
	case status.Running:
		warning.Text = fmt.Sprintf("a backup has been running since %s. %s", When(status.Began), last)
	default:
		warning.Text = fmt.Sprintf("the schedule %q has made no backup in time. %s %s", a.Settings.Schedule, last, a.Advice())
	}
	return app.Warnings{warning}
}
