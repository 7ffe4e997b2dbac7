package jobs

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func TestProblemsOfAJob(t *testing.T) {
	three := time.Date(2027, 1, 8, 3, 0, 0, 0, time.UTC)
	const at = "2027-01-08 03:00:00 UTC"
	job := launcher.Job{Schedules: []launcher.Schedule{{Cron: "0 3 * * *"}}}
	for what, c := range map[string]struct {
		state launcher.JobState
		want  string
	}{
		"it has never started":  {launcher.JobState{}, ""},
		"a success":             {launcher.JobState{Handled: three, Last: launcher.JobRun{Began: three, Ended: three}}, ""},
		"a long run":            {launcher.JobState{Handled: three, Began: three, Due: three}, ""},
		"a short wait":          {launcher.JobState{Handled: three, Due: three.Add(50 * time.Minute)}, ""},
		"a long wait":           {launcher.JobState{Handled: three, Due: three}, "has not begun the run that was due at " + at},
		"a launcher that hangs": {launcher.JobState{Handled: three.Add(-time.Hour)}, "has not begun the run that was due at " + at},
		"a failure": {
			launcher.JobState{Handled: three, Last: launcher.JobRun{Ended: three, Status: 2, Output: "a secret"}}, "has failed with status 2 at " + at,
		},
		"a reboot": {
			launcher.JobState{
				Handled: three, Last: launcher.JobRun{Began: three, IsCutOff: true},
				Missed: launcher.Missed{Count: 1, Latest: three, Reason: launcher.WasStopped},
			},
			"was cut off in its run of " + at + ", and has missed its run of " + at + ", because its container was stopped",
		},
		"a run that never ends": {
			launcher.JobState{Handled: three, Began: three.AddDate(0, 0, -2), Missed: launcher.Missed{Count: 2, Latest: three, Reason: launcher.StillRunning}},
			"has missed 2 runs, the latest at " + at + ", because the previous run had not ended",
		},
	} {
		if got := Problem(job, c.state, three.Add(time.Hour)); got != c.want {
			t.Errorf("%s: got %q, want %q", what, got, c.want)
		}
	}
}
