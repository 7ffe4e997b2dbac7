package launcher

import (
	"encoding/json"
	"time"
)

// Two parties run an image's health check command: the provider's health gate during an update, and the watcher inside the instance. This file
// defines the schedule by which they take turns.
//
// The command was written for Docker, which never runs it concurrently, and not before the program has had time to start. Running it sooner can do
// harm: RabbitMQ's check would create a file as root, which the RabbitMQ server then can't read.

// Check is the launcher subcommand with which the health gate runs a check according to the schedule. Its first argument is a CheckSchedule as JSON,
// and the remaining arguments are the check's command.
const Check = "check"

// CheckSchedule determines when a health check command may run. The JSON names are part of app.Format.
type CheckSchedule struct {
	// The first check runs as soon as the program listens on a port, but no sooner than Earliest and no later than Latest after its start.
	Earliest time.Duration `json:"earliest,omitempty"`
	Latest   time.Duration `json:"latest,omitempty"`
	// Gap is the minimum time between the end of one check and the start of the next.
	Gap     time.Duration `json:"gap,omitempty"`
	Timeout time.Duration `json:"timeout"`
}

// maxFirstCheckDelay is Docker's default for interval. A longer interval is meant for a service that is already running. Waiting that long for the
// first check would only prolong the downtime of an update.
const maxFirstCheckDelay = 30 * time.Second

// Schedule derives the CheckSchedule from w, the watcher's copy of Docker's health check options (interval, start_period, start_interval).
func (w Watch) Schedule() CheckSchedule {
	if w.StartInterval > 0 { // the health check specifies its own pace for the startup
		gap := min(w.StartInterval, w.Interval)
		return CheckSchedule{Earliest: gap, Latest: gap, Gap: gap, Timeout: w.Timeout}
	}

	// Otherwise, check as soon as the program listens, and repeat at a tenth of the interval, but at least as often as Docker does during a startup.
	schedule := CheckSchedule{Latest: min(w.Interval, maxFirstCheckDelay), Gap: min(w.Interval/10, defaultStartInterval), Timeout: w.Timeout}
	if w.StartPeriod > 0 { // during a start period, Docker runs the first check after its default start_interval
		schedule.Latest = min(schedule.Latest, defaultStartInterval)
	}
	return schedule
}

// CappedAt returns a copy of the schedule in which no delay is longer than limit.
func (t CheckSchedule) CappedAt(limit time.Duration) CheckSchedule {
	return CheckSchedule{Earliest: min(t.Earliest, limit), Latest: min(t.Latest, limit), Gap: min(t.Gap, limit), Timeout: t.Timeout}
}

// Longest returns the worst-case duration of a check, which includes waiting for another check that has only just begun.
func (t CheckSchedule) Longest() time.Duration { return t.Latest + t.Timeout + t.Gap + t.Timeout }

// Text returns the schedule as JSON, for the first argument of Check.
func (t CheckSchedule) Text() string {
	text, _ := json.Marshal(t) // can't fail for numbers
	return string(text)
}

// AllowFirst reports whether the first check may run. age is the time since the program started, and listens is whether it has opened a port.
func (t CheckSchedule) AllowFirst(age time.Duration, listens bool) bool {
	if age < 0 { // the clock was set back
		return true
	}
	return age >= t.Latest || (age >= t.Earliest && listens)
}

// AllowNext reports whether another check may run. age is the time since the previous check ended, and is negative if the clock was set back.
func (t CheckSchedule) AllowNext(age time.Duration) bool { return age < 0 || age >= t.Gap }
