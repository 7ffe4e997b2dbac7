package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file stores the results of backups, restore drills (test restores) and other tasks on the agent's instance, and derives the warnings that a
// plan shows from them. An owner is the stack or App that a backup belongs to.

// These are the prefixes of the configuration keys that hold a Status. Unlike the provider's tags, these keys are inherited by the instance that
// replaces an agent.
const (
	statusPrefix = "user.backup."
	drillPrefix  = "user.backup-drill."
	taskPrefix   = "user.backup-task."
)

// WholeRun is the pseudo-owner whose Status covers the work that concerns all owners: pruning, the schedule, and the request to the user's ping URL.
const WholeRun = "_run"

// Status is the result of the latest backup of an owner. Tasks and drills use some of its fields too. Its JSON names are stored, and must not change.
type Status struct {
	Repository  string        `json:"repository"`     // the status is ignored if the agent now uses another repository
	Apps        []string      `json:"apps,omitempty"` // the Apps that are backed up; empty means all Apps of the stack
	Began       time.Time     `json:"began,omitzero"`
	Running     bool          `json:"running,omitempty"`
	Error       string        `json:"error,omitempty"`
	LastSuccess time.Time     `json:"good,omitzero"`    // start of the latest successful backup
	Pause       time.Duration `json:"pause,omitempty"`  // how long the instances were frozen
	Failed      []string      `json:"failed,omitempty"` // IDs of the snapshots that restic saved during failed backups

	// SavedItems lists the folders and the volumes (by VolumeKey) in the latest successful backup. It is nil if they are unknown.
	SavedItems []string `json:"saved,omitzero"`
	// Folders holds, for each folder, the file systems that contained files in that backup.
	Folders map[string]Mounts `json:"folders,omitempty"`
	// LastFullRead is when a backup last reread all files, instead of relying on their size and modification time to detect changes.
	LastFullRead time.Time `json:"read,omitzero"`
	// Checks is the number of checks that have passed. Only the task Checking uses it.
	Checks int `json:"checks,omitempty"`
	// Options holds the options of the latest `restic check`. Only the task Checking uses it.
	Options []string `json:"options,omitempty"`

	UntaggedIDs []string `json:"unmarked,omitempty"` // the IDs in Failed that may not be tagged as failed in the repository yet
	Loss        string   `json:"loss,omitempty"`     // a message if the latest successful backup shows that most of the data has disappeared
}

// Mounts describes the file systems in a folder. The keys are their paths below the folder, with "/" for the folder itself, and the values say what
// is mounted there.
type Mounts map[string]string

// Task is a job of an agent other than a backup.
type Task string

// The tasks.
const (
	Scheduling Task = "schedule" // its status has the time up to which all scheduled runs have been handled
	Checking   Task = "check"    // the periodic `restic check`
)

// Task returns the status of a task.
func (a Agent) Task(t Task) Status { return a.readStatuses(taskPrefix)[string(t)] }

// SetTask records the status of a task.
func (a Agent) SetTask(ctx context.Context, t Task, s Status) error {
	return a.writeStatus(ctx, taskPrefix+string(t), s)
}

// FailedCheck returns an error with the cause and advice if the latest check of the repository failed, and nil otherwise.
func (a Agent) FailedCheck() error {
	s := a.Task(Checking)
	if s.Error == "" {
		return nil
	}
	return fmt.Errorf("the check of the repository at %s has failed. No backup is deleted until a check passes.\n\n%s\n\n"+
		"To repair it, see %sguides/backup.md#repair-the-repository. Then run `incus exec --project %s %s -- backup check`",
		When(s.Began), s.Error, app.ManualURL, a.Settings.Project, a.Name)
}

// maxFailed limits the length of Status.Failed. The snapshots whose IDs are dropped from the list stay in the repository.
const maxFailed = 100

// RecordFailure adds an ID to Failed.
func (s *Status) RecordFailure(id string) {
	s.Failed = append(s.Failed, id)
	s.Failed = s.Failed[max(0, len(s.Failed)-maxFailed):]
}

// readStatuses returns the statuses whose keys start with prefix, keyed by the rest of the key. It skips invalid statuses, and those of other repositories.
func (a Agent) readStatuses(prefix string) map[string]Status {
	all := map[string]Status{}
	for key, text := range a.Config {
		var s Status
		if owner, hasPrefix := strings.CutPrefix(key, prefix); hasPrefix && json.Unmarshal([]byte(text), &s) == nil && s.Repository == a.Settings.Repository {
			all[owner] = s
		}
	}
	return all
}

func (a Agent) writeStatus(ctx context.Context, key string, s Status) error {
	s.Repository = a.Settings.Repository
	text, _ := json.Marshal(s) // can't fail for strings, numbers and the present time
	return a.Tag(ctx, map[string]string{key: string(text)})
}

// Statuses returns the backup statuses that this agent has recorded, keyed by owner.
func (a Agent) Statuses() map[string]Status { return a.readStatuses(statusPrefix) }

// SetStatus records the backup status of an owner.
func (a Agent) SetStatus(ctx context.Context, owner string, s Status) error {
	return a.writeStatus(ctx, statusPrefix+owner, s)
}

// RecordDrill records the result of an owner's restore drill.
func (a Agent) RecordDrill(ctx context.Context, owner string, at time.Time, passed bool) error {
	s := Status{LastSuccess: at.UTC()}
	if !passed {
		s = Status{Began: at.UTC(), Error: "failed"} // the real error may contain a secret
	}
	return a.writeStatus(ctx, drillPrefix+owner, s)
}

// FailedDrill returns the time of the owner's latest failed drill. It returns the zero time if no drill has failed since the last one that passed.
func (all Agents) FailedDrill(owner string) (last time.Time) {
	for _, a := range all {
		// RecordDrill sets Began only for a failed drill.
		if s := a.readStatuses(drillPrefix)[owner]; s.Began.After(last) && s.Began.After(all.LastDrill(owner)) {
			last = s.Began
		}
	}
	return last
}

// Statuses returns the most recent backup status of each owner across all agents.
func (all Agents) Statuses() map[string]Status {
	latest := map[string]Status{}
	for _, a := range all {
		for owner, s := range a.Statuses() {
			if owner != WholeRun && !s.Began.Before(latest[owner].Began) {
				latest[owner] = s
			}
		}
	}
	return latest
}

// LastDrill returns the time of the owner's latest successful drill, or the zero time if there is none.
func (all Agents) LastDrill(owner string) (last time.Time) {
	for _, a := range all {
		if at := a.readStatuses(drillPrefix)[owner].LastSuccess; at.After(last) {
			last = at
		}
	}
	return last
}

// The titles of the warnings.
const (
	FailedTitle  = "Backup failed"
	OverdueTitle = "Backup is overdue"
	FurtherTitle = "Further backup failed or is overdue" // Terraform shows only one warning with each title
	CheckTitle   = "Backup check failed"
	LossTitle    = "Backup has lost most of its data"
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

// Warnings returns warnings if the owner's backup has failed, is overdue, or has lost most of its data.
func (all Agents) Warnings(owner string, now time.Time) app.Warnings {
	warnings := all.failureWarnings(owner, now)
	if loss := all.Statuses()[owner].Loss; loss != "" {
		warnings = append(warnings, app.Warning{Title: LossTitle, Brief: "has lost most of its data", Text: loss + "."})
	}
	return warnings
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
