package launcher

import (
	"encoding/json"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/crontab"
)

// A job of a Compose file is a container whose launcher waits, and runs the program at the scheduled times or on request. This file defines a job,
// and decides what becomes of each scheduled time. The JSON names in this file are part of app.Format.

// Job holds the triggers of a job.
type Job struct {
	Schedules     []Schedule `json:"schedules,omitempty"`
	ForbidsManual bool       `json:"forbids_manual,omitempty"`
	After         []string   `json:"after,omitempty"` // the jobs that `homelabops run` runs first
}

// Schedule is an entry of a job's triggers.schedule.
type Schedule struct {
	Cron        string `json:"cron"`
	Zone        string `json:"zone,omitempty"`
	Queues      bool   `json:"queues,omitempty"`       // concurrency: queue
	SkipsMissed bool   `json:"skips_missed,omitempty"` // missed_fires: skip
}

// JobOf returns the job that an instance with this configuration runs, or nil if it is no job.
func JobOf(config map[string]string) *Job {
	settings, _ := Parse(config[Key])
	return settings.Job
}

// Next returns the first scheduled time after the given one, and its schedule. The time is zero if the job has no schedule.
func (j Job) Next(after time.Time) (next time.Time, of Schedule) {
	for _, s := range j.Schedules {
		times, err := crontab.Parse(s.Cron, s.Zone)
		if err != nil { // the plan has checked it
			continue
		}
		if at := times.Next(after); !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next, of = at, s
		}
	}
	return next, of
}

// JobFile stores the JobState. It is on the root disk, so that it survives a reboot, and the provider copies it to the job's next instance.
const JobFile = "/.launcher-job"

// JobState is what a job's launcher knows about its runs.
type JobState struct {
	Handled time.Time `json:"handled,omitzero"` // all scheduled times up to this one are accounted for in the other fields
	Due     time.Time `json:"due,omitzero"`     // the scheduled time of the run that waits for its start
	Began   time.Time `json:"began,omitzero"`   // the start of the run that is in progress
	Last    JobRun    `json:"last,omitzero"`
	Missed  Missed    `json:"missed,omitzero"` // cleared by the next successful run
}

// JobRun is the result of a run.
type JobRun struct {
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended"`
	Status   int       `json:"status,omitempty"`
	IsCutOff bool      `json:"cut_off,omitempty"` // the container stopped before the program had ended
	Output   string    `json:"output,omitempty"`  // the last lines of a run that has failed
}

// HasFailed reports whether the run ended without doing its work.
func (r JobRun) HasFailed() bool { return r.Status != 0 || r.IsCutOff }

// Missed describes the scheduled times that got no run of their own.
type Missed struct {
	Count  int        `json:"count"`
	Latest time.Time  `json:"latest"`
	Reason MissReason `json:"reason"` // applies to Latest
}

// MissReason says why a scheduled time got no run.
type MissReason string

// The values of MissReason.
const (
	StillRunning MissReason = "running"
	WasStopped   MissReason = "stopped"
	StillWaiting MissReason = "waiting"
)

// Text returns the reason as the end of a sentence.
func (r MissReason) Text() string {
	switch r {
	case StillRunning:
		return "the previous run had not ended"
	case WasStopped:
		return "its container was stopped"
	case StillWaiting:
	}
	return "an earlier run was still waiting for its start"
}

// ParseJobState parses the content of JobFile. It returns false if there is none, or if it was read during a write.
func ParseJobState(text string) (s JobState, isValid bool) {
	if json.Unmarshal([]byte(text), &s) != nil {
		return JobState{}, false
	}
	return s, true
}

// maxCatchUp limits the scheduled times that Advance counts, so that a job starts promptly even after a year without power.
const maxCatchUp = 1000

// Advance accounts for the scheduled times up to now. At most one of them becomes Due, and the others are missed. The job's container was stopped until
// stoppedUntil, which may be zero.
//
// No time gets a second run if the clock is set back by up to a day. After a larger step, the date was wrong, and waiting for it would silence the job.
func (s *JobState) Advance(j Job, now, stoppedUntil time.Time) {
	if s.Handled.Sub(now) > 24*time.Hour {
		s.Handled = now
	}
	for n := 0; ; n++ {
		at, schedule := j.Next(s.Handled)
		if at.IsZero() || at.After(now) {
			return
		}
		s.Handled = at
		if n == maxCatchUp {
			s.Handled = now
		}

		wasStopped := !at.After(stoppedUntil)
		switch {
		case !s.Began.IsZero() && (!schedule.Queues || !s.Due.IsZero()):
			s.miss(at, StillRunning)
		case wasStopped && (schedule.SkipsMissed || !s.Due.IsZero()):
			s.miss(at, WasStopped)
		case !s.Due.IsZero():
			s.miss(at, StillWaiting)
		default:
			s.Due = at
		}
	}
}

func (s *JobState) miss(at time.Time, reason MissReason) {
	s.Missed = Missed{Count: s.Missed.Count + 1, Latest: at, Reason: reason}
}

// Record stores the result of the run that has just ended. A successful run makes up for the times that were missed before it began.
func (s *JobState) Record(run JobRun) {
	s.Began, s.Last = time.Time{}, run
	if run.HasFailed() {
		return
	}
	s.Last.Output = ""
	if !s.Missed.Latest.After(run.Began) {
		s.Missed = Missed{}
	}
}

// PauseKey is the instance tag that holds a Pause, as JSON.
//
// The provider writes this tag and then reads JobState.Began, while the launcher writes Began and then reads this tag. So at least one of them notices
// the other.
const PauseKey = "user.homelab-ops.job-pause"

// Pause keeps a job from starting a run. A run that becomes due meanwhile starts afterwards.
type Pause struct {
	Since time.Time `json:"since"`
	// Until ends the pause even if its author is killed. It is zero for an update, because the next apply may still roll the data back.
	Until time.Time `json:"until,omitzero"`
}

// Text returns the value of PauseKey.
func (p Pause) Text() string {
	text, _ := json.Marshal(p) // can't fail for present times
	return string(text)
}

// ParsePause is the inverse of Pause.Text. It returns the zero value if text is empty or malformed.
func ParsePause(text string) (p Pause) {
	if json.Unmarshal([]byte(text), &p) != nil {
		return Pause{}
	}
	return p
}

// IsForUpdate reports whether only an apply ends the pause.
func (p Pause) IsForUpdate() bool { return !p.Since.IsZero() && p.Until.IsZero() }

// Lasts reports whether the pause is in effect.
func (p Pause) Lasts(now time.Time) bool { return p.IsForUpdate() || now.Before(p.Until) }
