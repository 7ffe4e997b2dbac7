package health

import "time"

// GateState is the state of a health gate.
type GateState int

// The verdicts.
const (
	Waiting  GateState = iota
	Passed             // healthy without interruption for MinHealthy
	TimedOut           // not passed before the deadline
)

// Gate is a health gate: an instance passes if its checks succeed for MinHealthy without interruption. A failed check resets the
// timer, so a flapping instance never passes.
type Gate struct {
	MinHealthy time.Duration
	Deadline   time.Time
	OnWait     func(now time.Time) // called by Wait before each pause; optional

	since time.Time // start of the current healthy streak; zero while unhealthy
	last  error     // error of the latest failed check
}

// Check records the result of a health check (nil if it passed) and returns the verdict.
func (g *Gate) Check(now time.Time, unhealthy error) GateState {
	if unhealthy != nil {
		g.since, g.last = time.Time{}, unhealthy
	} else if g.since.IsZero() {
		g.since = now
	}
	switch {
	case !g.since.IsZero() && now.Sub(g.since) >= g.MinHealthy:
		return Passed
	case !now.Before(g.Deadline):
		return TimedOut
	}
	return Waiting
}

// Since returns when the checks began to pass; zero if the latest check failed.
func (g *Gate) Since() time.Time { return g.since }

// Last returns the error of the latest failed check, or nil if none has failed.
func (g *Gate) Last() error { return g.last }

// Next returns how long to sleep before the next check. It shortens interval so as not to overshoot MinHealthy or the deadline.
func (g *Gate) Next(now time.Time, interval time.Duration) time.Duration {
	pause := interval
	if !g.since.IsZero() {
		pause = min(pause, g.since.Add(g.MinHealthy).Sub(now))
	}
	return max(min(pause, g.Deadline.Sub(now)), 0)
}
