package launcher

import (
	"encoding/json"
	"time"
)

// The health gate and the watcher take turns with the command of a check. It was written for Docker, which never runs it twice at once, and not
// before the program has had time to start: that of RabbitMQ would create a file as root, which the server then can't read.

// Check is the command of the launcher with which the gate takes a turn. Its arguments are CheckSchedule as JSON, and then the command of the check.
const Check = "check"

// CheckSchedule say when a command may run. The JSON names are part of app.Format.
type CheckSchedule struct {
	// The first check comes when the program listens on a port, but within these times after its start.
	Earliest time.Duration `json:"earliest,omitempty"`
	Latest   time.Duration `json:"latest,omitempty"`
	// Gap is the least time from the end of a check to the next one.
	Gap     time.Duration `json:"gap,omitempty"`
	Timeout time.Duration `json:"timeout"`
}

// longestHold is Docker's default for interval. A longer one is meant for a service that runs, and would be downtime here.
const longestHold = 30 * time.Second

// Schedule returns the turns that follow from the timing of a check.
func (w Watch) Schedule() CheckSchedule {
	if w.StartInterval > 0 {
		gap := min(w.StartInterval, w.Interval)
		return CheckSchedule{Earliest: gap, Latest: gap, Gap: gap, Timeout: w.Timeout}
	}

	t := CheckSchedule{Latest: min(w.Interval, longestHold), Gap: min(w.Interval/10, earlyPause), Timeout: w.Timeout}
	if w.StartPeriod > 0 {
		t.Latest = min(t.Latest, earlyPause)
	}
	return t
}

// Within returns turns for which no check waits longer than a limit.
func (t CheckSchedule) Within(limit time.Duration) CheckSchedule {
	return CheckSchedule{Earliest: min(t.Earliest, limit), Latest: min(t.Latest, limit), Gap: min(t.Gap, limit), Timeout: t.Timeout}
}

// Longest returns how long a turn may take, if another one has just begun.
func (t CheckSchedule) Longest() time.Duration { return t.Latest + t.Timeout + t.Gap + t.Timeout }

// Text returns the first argument of Check.
func (t CheckSchedule) Text() string {
	text, _ := json.Marshal(t) // can't fail for numbers
	return string(text)
}

// AllowFirst reports whether the first check is due, at some time after the start of the program.
func (t CheckSchedule) AllowFirst(age time.Duration, listens bool) bool {
	if age < 0 { // the clock was set back
		return true
	}
	return age >= t.Latest || (age >= t.Earliest && listens)
}

// AllowNext reports whether another check is due, at some time after the end of the last one.
func (t CheckSchedule) AllowNext(age time.Duration) bool { return age < 0 || age >= t.Gap }
