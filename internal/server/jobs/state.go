package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ReadState reads the state of a job's instance, which may be stopped. It returns the zero value if the job has never started, or its file is damaged.
func ReadState(ctx context.Context, instances *instance.Client, name string) (launcher.JobState, error) {
	const tries = 3 // the launcher may be writing the file
	for try := 1; ; try++ {
		text, _, err := instances.ReadFile(ctx, name, launcher.JobFile)
		state, isValid := launcher.ParseJobState(text)
		if err != nil || isValid || text == "" || try == tries {
			return state, err
		}
		if err := instances.Clock.Sleep(ctx, retry.BusyDelay); err != nil {
			return state, err
		}
	}
}

// StateFile returns the file with which a job's new instance continues where the old one has stopped, so that no run is lost or doubled between them.
// job is that of the new instance.
func StateFile(ctx context.Context, instances *instance.Client, old *inventory.Instance, job launcher.Job) (renderer.File, error) {
	state, err := ReadState(ctx, instances, old.Name)
	if before := launcher.JobOf(old.Config); before == nil || !slices.Equal(before.Schedules, job.Schedules) {
		state.Handled = instances.Clock.Now() // a new schedule has missed nothing
	}
	text, _ := json.Marshal(state) // can't fail, because it was read from JSON
	return renderer.File{Path: launcher.JobFile, Content: string(text), Mode: 0o600}, err
}

// maxDelay is how long after its time a run may wait for its start before that is a problem. A backup can pause a job for more than MaxWait.
const maxDelay = MaxWait + 5*time.Minute

func when(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// Problem describes what is wrong with a job whose container runs, or returns "". The text contains nothing that the job's program can have written.
func Problem(job launcher.Job, s launcher.JobState, now time.Time) string {
	var all []string
	switch {
	case s.Last.IsCutOff:
		all = append(all, "was cut off in its run of "+when(s.Last.Began))
	case s.Last.HasFailed():
		all = append(all, fmt.Sprintf("has failed with status %d at %s", s.Last.Status, when(s.Last.Ended)))
	}

	switch m := s.Missed; {
	case m.Count == 1:
		all = append(all, fmt.Sprintf("has missed its run of %s, because %s", when(m.Latest), m.Reason.Text()))
	case m.Count > 1:
		all = append(all, fmt.Sprintf("has missed %d runs, the latest at %s, because %s", m.Count, when(m.Latest), m.Reason.Text()))
	}

	if due := NextRun(job, s); s.Began.IsZero() && !due.IsZero() && now.Sub(due) > maxDelay {
		all = append(all, "has not begun the run that was due at "+when(due))
	}
	return strings.Join(all, ", and ")
}

// NextRun returns the scheduled time of the next run, which is in the past if that run waits. It is zero without a schedule.
func NextRun(job launcher.Job, s launcher.JobState) time.Time {
	if !s.Due.IsZero() || s.Handled.IsZero() {
		return s.Due
	}
	next, _ := job.Next(s.Handled)
	return next
}
