package launcher

import "time"

// Between applies, an instance runs its own health checks in a second launcher process, the watcher (see Watch). This file contains the watcher's
// decisions: which status follows from the check results, when to check next, and when to restart an unhealthy instance.

// Status is the result of an instance's own health checks.
type Status string

// Values of Status. A Healthy instance also notifies Incus, which then shows the instance as ready.
const (
	Unknown   Status = "unknown" // the instance has no watcher
	Unchecked Status = "running" // the instance has no health check
	Starting  Status = "starting"
	Healthy   Status = "healthy"
	Unhealthy Status = "unhealthy"
)

// IsReady reports whether an instance with this status should receive requests.
func (s Status) IsReady() bool { return s != Starting && s != Unhealthy }

// HealthFile is the file in which the watcher publishes the instance's Health, as JSON.
const HealthFile = Folder + "/health"

// Health is the content of HealthFile. The JSON names in this file are part of app.Format.
type Health struct {
	Status Status `json:"status"`
	Output string `json:"output,omitempty"` // output of the check that made the instance Unhealthy
}

const (
	// defaultStartInterval is the interval between checks while an instance isn't healthy. It is Docker's default for start_interval.
	defaultStartInterval = 5 * time.Second
	// replicaStartInterval is used instead while one of several replicas starts, because that replica gets no requests until a check passes.
	replicaStartInterval = time.Second
	// unhealthyRestartDelay is how long an instance must be unhealthy before it is restarted. A brief glitch is over by then, and a monitor has had
	// time to notice a longer failure.
	unhealthyRestartDelay = 15 * time.Second
)

// Tracker derives a Status from the check results since the instance started. It reads no clock, and counts only the durations passed to Record, so
// that the time for which an instance is frozen doesn't count.
type Tracker struct {
	// WasSick is set if the watcher has restarted the instance for being unhealthy, and no check has passed since. Backoff.IsSick carries this fact
	// across the restart.
	WasSick bool

	hasPassed   bool
	failures    int // consecutive failed checks
	isUnhealthy bool
	failingFor  time.Duration // how long checks have been failing; restarts from 0 when the instance becomes unhealthy
}

// Status returns the current status.
func (t *Tracker) Status() Status {
	switch {
	case t.isUnhealthy:
		return Unhealthy
	case t.hasPassed:
		return Healthy
	}
	return Starting
}

// NextCheckDelay returns the time to wait before the next check. An instance that isn't healthy is checked more often at first, and the time grows toward
// w.Interval the longer its checks keep failing.
func (t *Tracker) NextCheckDelay(w Watch) time.Duration {
	shortest := defaultStartInterval
	switch status := t.Status(); {
	case status == Healthy:
		return w.Interval
	case w.StartInterval > 0:
		shortest = w.StartInterval
	case status == Starting && w.Group != "": // only an App with several replicas has a Group
		shortest = replicaStartInterval
	}
	return min(max(shortest, t.failingFor/10), w.Interval)
}

// Record adds the result of a check. elapsed is the time since the previous check.
func (t *Tracker) Record(w Watch, passed bool, elapsed time.Duration) {
	if passed {
		*t = Tracker{hasPassed: true}
		return
	}

	t.failures++
	t.failingFor += elapsed
	retriesExhausted := t.failures >= w.Retries
	if !t.hasPassed { // checks are more frequent during startup, so measure the time instead of counting them
		retriesExhausted = t.failingFor >= w.StartPeriod+time.Duration(w.Retries)*w.Interval
	}
	if retriesExhausted && !t.isUnhealthy {
		t.isUnhealthy = true
		t.failingFor = 0
	}
}

// NeedsRestart reports whether an instance that was once healthy has been unhealthy for long enough to be restarted. An instance that has never
// passed a check is not restarted, because it may still be migrating its data.
func (t *Tracker) NeedsRestart(w Watch) bool {
	hasBeenHealthy := t.hasPassed || t.WasSick // the watcher only restarts an instance that was healthy before, so WasSick implies that too
	unhealthyLongEnough := t.isUnhealthy && t.failingFor >= unhealthyRestartDelay
	restartsAreEnabled := w.RestartTimeout > 0
	return restartsAreEnabled && hasBeenHealthy && unhealthyLongEnough
}

// The minimum time between two restarts of an unhealthy instance doubles with each restart, within these bounds.
const (
	firstBackoff   = time.Minute
	longestBackoff = time.Hour
)

// Backoff records the last restart of an unhealthy instance, and how long to wait before the next. The zero value means that there was no restart.
type Backoff struct {
	Last time.Time     `json:"last"`
	Wait time.Duration `json:"wait"`
	// IsSick stays set until a check passes again, even if the program exits and is restarted in the meantime.
	IsSick bool `json:"sick,omitempty"`
}

// Allows reports whether enough time has passed for another restart.
func (b Backoff) Allows(now time.Time) bool {
	return now.Sub(b.Last) >= b.Wait || now.Before(b.Last) // the clock may have been set back
}

// After returns the new Backoff after a restart at the time now. The wait starts over if the previous restart was long ago.
func (b Backoff) After(now time.Time) Backoff {
	if now.Sub(b.Last) > 2*longestBackoff {
		return Backoff{Last: now, Wait: firstBackoff, IsSick: true}
	}
	return Backoff{Last: now, Wait: min(2*b.Wait, longestBackoff), IsSick: true}
}
