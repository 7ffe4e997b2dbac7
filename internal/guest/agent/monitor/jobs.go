package monitor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
)

// This file reports the failed and missed runs of jobs.

// The statuses of a job whose container runs.
const (
	statusJobWaits  = "waiting"
	statusJobRuns   = "running"
	statusJobPaused = "paused"
	statusJobFailed = "failed"
)

// jobReading is the state of a job's instance at one time.
type jobReading struct {
	launcher.JobState
	at time.Time
}

// jobReadInterval is how often the state of an idle job without a problem is read, to notice a manual run. Each read starts a process on the server.
const jobReadInterval = time.Minute

// jobState returns the state of a job's instance, and whether it is known.
func (m *Monitor) jobState(ctx context.Context, i *inventory.Instance) (launcher.JobState, bool) {
	now, last := m.Clock.Now(), m.jobs[i.Name]
	job := *launcher.JobOf(i.Config)
	next := jobs.NextRun(job, last.JobState)
	isIdle := last.Began.IsZero() && (next.IsZero() || now.Before(next))
	if isIdle && jobs.Problem(job, last.JobState, now) == "" && now.Sub(last.at) < jobReadInterval {
		return last.JobState, true
	}

	state, err := jobs.ReadState(ctx, m.instanceClient(), i.Name)
	if err == nil {
		m.jobs[i.Name] = jobReading{state, now}
	}
	return state, err == nil
}

func (m *Monitor) jobStatus(ctx context.Context, i *inventory.Instance) string {
	switch state, isKnown := m.jobState(ctx, i); {
	case !isKnown:
		return string(launcher.Unknown)
	case !state.Began.IsZero():
		return statusJobRuns
	case launcher.ParsePause(i.Config[launcher.PauseKey]).Lasts(m.Clock.Now()):
		return statusJobPaused
	case state.Last.HasFailed():
		return statusJobFailed
	}
	return statusJobWaits
}

// jobAlert returns the alert for a job whose container runs. It leaves out the job's output, which may contain a secret.
func (m *Monitor) jobAlert(ctx context.Context, i *inventory.Instance) (alert Alert, isKnown bool) {
	stack, name := app.StackOf(i.Config), i.Config[app.KeyService]
	if jobs.IsPausedForUpdate(i.Config) {
		text := fmt.Sprintf("job %s of %s is paused, because an apply was interrupted. Run `terraform apply`", name, stack)
		return Alert{Kind: kindInterrupted, Text: text, grace: lockGrace}, true
	}

	state, isKnown := m.jobState(ctx, i)
	problem := jobs.Problem(*launcher.JobOf(i.Config), state, m.Clock.Now())
	if problem == "" {
		return Alert{}, isKnown
	}
	return Alert{Kind: kindJob, Text: fmt.Sprintf("job %s of %s %s. See `homelabops logs %[2]s %[1]s`", name, stack, problem)}, true
}

// JobRow describes the runs of a job.
type JobRow struct {
	RunningSince time.Time `json:"running_since,omitzero"`
	LastEnd      time.Time `json:"last_end,omitzero"`
	LastStatus   *int      `json:"last_status,omitempty"` // nil before the first run, and if the last one was cut off
	LastOutput   string    `json:"last_output,omitempty"` // only after a failure
	Missed       int       `json:"missed,omitempty"`
	Next         time.Time `json:"next,omitzero"`
}

// jobRow returns nil unless the instance is a job whose container runs.
func (m *Monitor) jobRow(ctx context.Context, i *inventory.Instance) *JobRow {
	job := launcher.JobOf(i.Config)
	if job == nil || !i.Running() {
		return nil
	}
	state, _ := m.jobState(ctx, i)
	row := &JobRow{RunningSince: state.Began, LastEnd: state.Last.Ended, Missed: state.Missed.Count, Next: jobs.NextRun(*job, state)}
	if !state.Last.Ended.IsZero() && !state.Last.IsCutOff {
		row.LastStatus = &state.Last.Status
	}
	row.LastOutput = m.quote(ctx, i.Name, state.Last.Output)
	return row
}

// Text describes the last and the next run.
func (r JobRow) Text() string {
	var parts []string
	switch {
	case !r.RunningSince.IsZero():
		parts = append(parts, "has been running since "+backup.When(r.RunningSince))
	case r.LastEnd.IsZero():
		parts = append(parts, "has not run yet")
	case r.LastStatus == nil:
		parts = append(parts, "was cut off")
	default:
		parts = append(parts, fmt.Sprintf("ended with status %d at %s", *r.LastStatus, backup.When(r.LastEnd)))
	}
	if !r.Next.IsZero() {
		parts = append(parts, "is next due at "+backup.When(r.Next))
	}
	return strings.Join(parts, ", and ")
}
