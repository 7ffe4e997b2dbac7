package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file stores the results of backups, restore drills (test restores) and other tasks on the agent's instance.
// An owner is the stack or App that a backup belongs to.

// These are the prefixes of the configuration keys that hold a Status. Unlike the provider's tags, these keys are inherited by the instance that
// replaces an agent.
const (
	statusPrefix   = "user.backup."
	drillPrefix    = "user.backup-drill."
	taskPrefix     = "user.backup-task."
	recoveryPrefix = "user.backup-recovery."
	logPrefix      = "user.backup-wal."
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
	LastSuccess time.Time     `json:"good,omitzero"`    // the moment of the data in the latest successful backup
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

	Lacks       []string `json:"lacks,omitempty"`       // the undecided places at the latest successful backup; see Place
	Tablespaces []string `json:"tablespaces,omitempty"` // the folders outside that backup in which PostgreSQL has data

	Log LogStatus `json:"log,omitzero"`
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

// LastCheck returns the status of the latest check of the repository, by any of the agents.
func (all Agents) LastCheck() (latest Status) {
	for _, a := range all {
		if s := a.Task(Checking); s.Began.After(latest.Began) {
			latest = s
		}
	}
	return latest
}

// FailedCheck returns an error with the cause and advice if the latest check of the repository failed, and nil otherwise.
func (all Agents) FailedCheck() error {
	s := all.LastCheck()
	if s.Error == "" {
		return nil
	}
	return fmt.Errorf("the check of the repository at %s has failed, so some backups may be damaged. No backup is deleted until a check passes.\n\n%s\n\n"+
		"To repair it, see %sguides/backup.md#repair-the-repository. Then run `incus exec --project %s %s -- backup check`",
		When(s.Began), s.Error, app.ManualURL, all[0].Settings.Project, all[0].Name)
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

// RecordRecovery records that an owner was restored from a backup at the given time. Until the owner's next backup, the restored one is its last.
func (all Agents) RecordRecovery(ctx context.Context, from Snapshot, m Manifest, at time.Time) (err error) {
	s := Status{Began: at.UTC(), LastSuccess: from.Time.UTC(), SavedItems: m.Items(), Lacks: from.Lacks}
	for _, a := range all {
		if a.isInService() {
			err = errors.Join(err, a.writeStatus(ctx, recoveryPrefix+from.Owner, s))
		}
	}
	return err
}

// RecoveredAt returns when an owner was last restored from a backup on this server, or the zero time.
func (all Agents) RecoveredAt(owner string) time.Time { return all.latest(recoveryPrefix)[owner].Began }

// Statuses returns the most recent backup status of each owner across all agents.
func (all Agents) Statuses() map[string]Status {
	statuses := all.latest(statusPrefix)
	delete(statuses, WholeRun)

	for owner, restored := range all.latest(recoveryPrefix) {
		if s := statuses[owner]; s.LastSuccess.IsZero() {
			s.LastSuccess = restored.LastSuccess
			s.SavedItems = restored.SavedItems
			s.Lacks = restored.Lacks
			statuses[owner] = s
		}
	}
	return statuses
}

// latest is like Agent.readStatuses, and chooses the most recent status if several agents have one.
func (all Agents) latest(prefix string) map[string]Status {
	latest := map[string]Status{}
	for _, a := range all {
		for owner, s := range a.readStatuses(prefix) {
			if !s.Began.Before(latest[owner].Began) {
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
