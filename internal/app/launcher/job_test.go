package launcher

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// hour returns a time of one day.
func hour(h float64) time.Time {
	return time.Date(2027, 1, 8, 0, 0, 0, 0, time.UTC).Add(time.Duration(h * float64(time.Hour)))
}

func TestWhatBecomesOfEachScheduledTime(t *testing.T) {
	hourly := Schedule{Cron: "0 * * * *"}
	queues, skips := Schedule{Cron: hourly.Cron, Queues: true}, Schedule{Cron: hourly.Cron, SkipsMissed: true}
	for _, c := range []struct {
		what              string
		schedules         []Schedule
		began, due        time.Time // the state before, which has handled all times up to 1:00
		now, stoppedUntil time.Time
		want              JobState
	}{
		{what: "no schedule", now: hour(5), want: JobState{Handled: hour(1)}},
		{what: "not yet due", schedules: []Schedule{hourly}, now: hour(1.9), want: JobState{Handled: hour(1)}},
		{what: "a clock that was set back", schedules: []Schedule{hourly}, now: hour(0.5), want: JobState{Handled: hour(1)}},
		{what: "a date that was wrong", schedules: []Schedule{hourly}, now: hour(-24), want: JobState{Handled: hour(-24)}},
		{what: "due", schedules: []Schedule{hourly}, now: hour(2), want: JobState{Handled: hour(2), Due: hour(2)}},
		{what: "due, and not missed", schedules: []Schedule{skips}, now: hour(2), stoppedUntil: hour(1.5), want: JobState{Handled: hour(2), Due: hour(2)}},
		{what: "two schedules with one time", schedules: []Schedule{hourly, hourly}, now: hour(2), want: JobState{Handled: hour(2), Due: hour(2)}},
		{what: "the earliest of several schedules", schedules: []Schedule{{Cron: "0 9 * * *"}, hourly, {Cron: "0 8 * * *"}}, now: hour(2),
			want: JobState{Handled: hour(2), Due: hour(2)}},
		{what: "a run in progress", schedules: []Schedule{hourly}, began: hour(1), now: hour(2),
			want: JobState{Handled: hour(2), Began: hour(1), Missed: Missed{1, hour(2), StillRunning}}},
		{what: "a queue", schedules: []Schedule{queues}, began: hour(1), now: hour(2), want: JobState{Handled: hour(2), Began: hour(1), Due: hour(2)}},
		{what: "a full queue", schedules: []Schedule{queues}, began: hour(1), now: hour(3),
			want: JobState{Handled: hour(3), Began: hour(1), Due: hour(2), Missed: Missed{1, hour(3), StillRunning}}},
		{what: "a pause that lasts too long", schedules: []Schedule{hourly}, due: hour(1), now: hour(2),
			want: JobState{Handled: hour(2), Due: hour(1), Missed: Missed{1, hour(2), StillWaiting}}},
		{what: "one run makes up for a stop", schedules: []Schedule{hourly}, now: hour(4.5), stoppedUntil: hour(4.5),
			want: JobState{Handled: hour(4), Due: hour(2), Missed: Missed{2, hour(4), WasStopped}}},
		{what: "missed_fires: skip", schedules: []Schedule{skips}, now: hour(3.5), stoppedUntil: hour(3.5),
			want: JobState{Handled: hour(3), Missed: Missed{2, hour(3), WasStopped}}},
		{what: "a year without power", schedules: []Schedule{hourly}, now: hour(8760.5), stoppedUntil: hour(8760.5),
			want: JobState{Handled: hour(8760.5), Due: hour(2), Missed: Missed{maxCatchUp, hour(2 + maxCatchUp), WasStopped}}},
	} {
		s := JobState{Handled: hour(1), Began: c.began, Due: c.due}
		for range 2 { // the second call must change nothing
			s.Advance(Job{Schedules: c.schedules}, c.now, c.stoppedUntil)
			if diff := cmp.Diff(c.want, s); diff != "" {
				t.Errorf("%s (-want +got):\n%s", c.what, diff)
			}
		}
	}
}

func TestOnlyALaterSuccessMakesUpForAMissedRun(t *testing.T) {
	missed := Missed{1, hour(2), StillRunning}
	for what, c := range map[string]struct {
		run        JobRun
		wantMissed Missed
		wantOutput string
	}{
		"a later success":      {JobRun{Began: hour(3)}, Missed{}, ""},
		"the run that blocked": {JobRun{Began: hour(1)}, missed, ""},
		"a failure":            {JobRun{Began: hour(3), Status: 1}, missed, "output"},
		"a run that was cut":   {JobRun{Began: hour(3), IsCutOff: true}, missed, "output"},
	} {
		s := JobState{Began: c.run.Began, Missed: missed}
		c.run.Output = "output"
		if s.Record(c.run); s.Missed != c.wantMissed || s.Last.Output != c.wantOutput || !s.Began.IsZero() {
			t.Errorf("%s: got %+v", what, s)
		}
	}
}

func TestHowLongAPauseLasts(t *testing.T) {
	for text, want := range map[string]bool{
		"":                           false,
		"damaged":                    false,
		Pause{Since: hour(1)}.Text(): true,
		Pause{Since: hour(1), Until: hour(2)}.Text(): false,
		Pause{Since: hour(1), Until: hour(4)}.Text(): true,
	} {
		if got := ParsePause(text).Lasts(hour(3)); got != want {
			t.Errorf("%q: got %t", text, got)
		}
	}
}
