package launcher

import "time"

// Status is the result of an instance's own health checks.
type Status string

// The statuses. A Healthy instance also tells Incus, which then shows it as ready.
const (
	Unknown   Status = "unknown" // it doesn't check itself
	Unchecked Status = "running" // it has no health check
	Starting  Status = "starting"
	Healthy   Status = "healthy"
	Unhealthy Status = "unhealthy"
)

// IsReady reports whether an instance should get requests.
func (s Status) IsReady() bool { return s != Starting && s != Unhealthy }

// HealthFile has the Health of an instance as JSON.
const HealthFile = Folder + "/health"

// Health is the content of HealthFile. The JSON names in this file are part of app.Format.
type Health struct {
	Status Status `json:"status"`
	Output string `json:"output,omitempty"` // of the check that has made it Unhealthy
}

const (
	// earlyPause is the time between the checks of an instance that isn't healthy. It is Docker's default for start_interval.
	earlyPause = 5 * time.Second
	// replicaPause takes its place while a replica starts, because that gets no requests until it passes.
	replicaPause = time.Second
	// sickLimit is how long an instance stays unhealthy before its restart. A hiccup is over by then, and a monitor has seen the rest.
	sickLimit = 15 * time.Second
)

// Tracker turns the results of the checks since one start into a Status. It reads no clock, so a freeze doesn't count.
type Tracker struct {
	// WasSick is set if the watcher has restarted the instance, and no check has passed since.
	WasSick bool

	hasPassed bool
	failures  int // in a row
	unhealthy bool
	lasted    time.Duration // since the start, or since it became unhealthy
}

// Status returns the present status.
func (t *Tracker) Status() Status {
	switch {
	case t.unhealthy:
		return Unhealthy
	case t.hasPassed:
		return Healthy
	}
	return Starting
}

// Pause returns the time until the next check. It grows to the interval if the instance stays down.
func (t *Tracker) Pause(w Watch) time.Duration {
	shortest := earlyPause
	switch status := t.Status(); {
	case status == Healthy:
		return w.Interval
	case w.StartInterval > 0:
		shortest = w.StartInterval
	case status == Starting && w.Group != "":
		shortest = replicaPause
	}
	return min(max(shortest, t.lasted/10), w.Interval)
}

// Record adds the result of a check. elapsed is the time since the one before.
func (t *Tracker) Record(w Watch, passed bool, elapsed time.Duration) {
	if passed {
		*t = Tracker{hasPassed: true}
		return
	}

	t.failures++
	t.lasted += elapsed
	usedUp := t.failures >= w.Retries
	if !t.hasPassed { // the checks of a start are more frequent than the interval
		usedUp = t.lasted >= w.StartPeriod+time.Duration(w.Retries)*w.Interval
	}
	if usedUp && !t.unhealthy {
		t.unhealthy = true
		t.lasted = 0
	}
}

// NeedsRestart reports whether the instance has fallen sick. An instance that has never passed may still be migrating its data.
func (t *Tracker) NeedsRestart(w Watch) bool {
	hasBeenHealthy := t.hasPassed || t.WasSick
	isSick := t.unhealthy && t.lasted >= sickLimit
	return w.Restart > 0 && hasBeenHealthy && isSick
}

// The time between two restarts of an unhealthy instance doubles.
const (
	firstBackoff   = time.Minute
	longestBackoff = time.Hour
)

// Backoff is the latest restart of an unhealthy instance. The zero value is none.
type Backoff struct {
	Last time.Time     `json:"last"`
	Wait time.Duration `json:"wait"`
	// IsSick is set until a check passes again. The program may also exit meanwhile.
	IsSick bool `json:"sick,omitempty"`
}

// Allows reports whether another restart may follow.
func (b Backoff) Allows(now time.Time) bool {
	return now.Sub(b.Last) >= b.Wait || now.Before(b.Last) // the clock may have been set back
}

// After returns the Backoff of a restart.
func (b Backoff) After(now time.Time) Backoff {
	if now.Sub(b.Last) > 2*longestBackoff {
		return Backoff{Last: now, Wait: firstBackoff, IsSick: true}
	}
	return Backoff{Last: now, Wait: min(2*b.Wait, longestBackoff), IsSick: true}
}
