package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Outcomes are notes of the agent's instance, and no tags: a new instance inherits them.
const (
	statusPrefix = "user.backup."
	drillPrefix  = "user.backup-drill."
	taskPrefix   = "user.backup-task."
)

// WholeRun takes the place of an owner in the Status of what concerns them all: pruning, the schedule and the ping.
const WholeRun = "_run"

// Status is the outcome of the latest backup of an owner. Its JSON names are part of app.Format.
type Status struct {
	Repository string        `json:"repository"`     // a status counts only as long as the agent has the same
	Apps       []string      `json:"apps,omitempty"` // see restore.Store.ReadLive
	Began      time.Time     `json:"began,omitzero"`
	Running    bool          `json:"running,omitempty"`
	Error      string        `json:"error,omitempty"`
	Good       time.Time     `json:"good,omitzero"` // when the latest one began that has succeeded
	Pause      time.Duration `json:"pause,omitempty"`
	Failed     []string      `json:"failed,omitempty"` // IDs of the snapshots that restic has saved in a backup that failed

	Saved   []string          `json:"saved,omitzero"`    // the folders, and the VolumeKey of the volumes, in the latest good backup; nil if unknown
	Folders map[string]Mounts `json:"folders,omitempty"` // the file systems of each folder that had files then
	Read    time.Time         `json:"read,omitzero"`     // when a backup last read all files that it could only tell by their size and time
	Checks  int               `json:"checks,omitempty"`  // for Checking: the number of checks that have passed
	Options []string          `json:"options,omitempty"` // for Checking: those of the latest `restic check`

	Unmarked []string `json:"unmarked,omitempty"` // those of Failed that may still look complete in the repository
	Loss     string   `json:"loss,omitempty"`     // a message, if the latest good backup has a Snapshot.Fuller
}

// Mounts describes file systems by their paths in a folder, which is "/".
type Mounts map[string]string

// Task is a job of an agent other than a backup.
type Task string

// The tasks.
const (
	Scheduling Task = "schedule" // up to Status.Good, no time of the schedule is left to make up
	Checking   Task = "check"
)

// Task returns the status of a task.
func (a Agent) Task(t Task) Status { return a.notes(taskPrefix)[string(t)] }

// SetTask records the status of a task.
func (a Agent) SetTask(ctx context.Context, t Task, s Status) error {
	return a.note(ctx, taskPrefix+string(t), s)
}

// FailedCheck returns why the latest check of the repository has failed, and what to do; nil if it has not.
func (a Agent) FailedCheck() error {
	s := a.Task(Checking)
	if s.Error == "" {
		return nil
	}
	return fmt.Errorf("the check of the repository at %s has failed. No backup is deleted until a check passes.\n\n%s\n\n"+
		"To repair it, see %sguides/backup.md#repair-the-repository. Then run `incus exec --project %s %s -- backup check`",
		When(s.Began), s.Error, app.Manual, a.Settings.Project, a.Name)
}

// maxFailed limits the size of a Status. Earlier snapshots stay in the repository.
const maxFailed = 100

// RecordFailure adds an ID to Failed.
func (s *Status) RecordFailure(id string) {
	s.Failed = append(s.Failed, id)
	s.Failed = s.Failed[max(0, len(s.Failed)-maxFailed):]
}

func (a Agent) notes(prefix string) map[string]Status {
	all := map[string]Status{}
	for key, text := range a.Config {
		var s Status
		if owner, is := strings.CutPrefix(key, prefix); is && json.Unmarshal([]byte(text), &s) == nil && s.Repository == a.Settings.Repository {
			all[owner] = s
		}
	}
	return all
}

func (a Agent) note(ctx context.Context, key string, s Status) error {
	s.Repository = a.Settings.Repository
	text, _ := json.Marshal(s) // can't fail for strings, numbers and the present time
	return a.Tag(ctx, map[string]string{key: string(text)})
}

// Statuses returns the statuses by owner.
func (a Agent) Statuses() map[string]Status { return a.notes(statusPrefix) }

// SetStatus records a status.
func (a Agent) SetStatus(ctx context.Context, owner string, s Status) error {
	return a.note(ctx, statusPrefix+owner, s)
}

// RecordDrill records the outcome of a drill.
func (a Agent) RecordDrill(ctx context.Context, owner string, at time.Time, passed bool) error {
	s := Status{Good: at.UTC()}
	if !passed {
		s = Status{Began: at.UTC(), Error: "failed"} // the cause may quote a secret
	}
	return a.note(ctx, drillPrefix+owner, s)
}

// FailedDrill returns when a drill of an owner has failed, unless a later one has passed; zero otherwise.
func (all Agents) FailedDrill(owner string) (last time.Time) {
	for _, a := range all {
		if s := a.notes(drillPrefix)[owner]; s.Began.After(last) && s.Began.After(all.LastDrill(owner)) {
			last = s.Began
		}
	}
	return last
}

// Statuses returns the latest status of each owner, on whichever node.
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

// LastDrill returns when the latest drill of an owner passed; zero for never.
func (all Agents) LastDrill(owner string) (last time.Time) {
	for _, a := range all {
		if at := a.notes(drillPrefix)[owner].Good; at.After(last) {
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

// When returns a time for a message.
func When(at time.Time) string {
	if at.IsZero() {
		return "none"
	}
	return at.UTC().Format("2006-01-02 15:04:05 UTC")
}

// Advice tells the user how to back up now.
func (a Agent) Advice() string {
	return fmt.Sprintf("To back up now, run `homelabops backup --project %s`.", a.Settings.Project)
}

// Warnings says what is wrong with the backups of an owner.
func (all Agents) Warnings(owner string, now time.Time) app.Warnings {
	warnings := all.failures(owner, now)
	if loss := all.Statuses()[owner].Loss; loss != "" {
		warnings = append(warnings, app.Warning{Title: LossTitle, Brief: "has lost most of its data", Text: loss + "."})
	}
	return warnings
}

// failures returns a warning if an owner's backup has failed or is overdue.
func (all Agents) failures(owner string, now time.Time) app.Warnings {
	s := all.Statuses()[owner]
	node := ""
	for _, a := range all {
		if own, has := a.Statuses()[owner]; has && own.Began.Equal(s.Began) {
			node = a.Node()
		}
	}
	a, err := all.On(node)
	since := s.Good
	if since.IsZero() { // each run that has seen the owner has left a status
		since = a.CreatedAt
		if began := a.Statuses()[WholeRun].Began; began.After(since) {
			since = began
		}
	}
	w := app.Warning{Title: OverdueTitle, Brief: "is overdue"}
	switch last := "Last good backup: " + When(s.Good) + "."; {
	case err != nil:
		w.Text = fmt.Sprintf("%s. %s", err, last)
	case s.Error != "":
		w.Title, w.Brief = FailedTitle, "has failed"
		w.Text = fmt.Sprintf("%s\n\n%s %s", s.Error, last, a.Advice())
	case !a.Settings.Overdue(since, now):
		return nil
	case s.Running:
		w.Text = fmt.Sprintf("a backup has been running since %s. %s", When(s.Began), last)
	default:
		w.Text = fmt.Sprintf("the schedule %q has made no backup in time. %s %s", a.Settings.Schedule, last, a.Advice())
	}
	return app.Warnings{w}
}
