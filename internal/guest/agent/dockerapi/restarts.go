package dockerapi

import "time"

// This file decides when a container is reported in Docker's state "restarting".
//
// After a few quick crashes, the launcher (the provider's init process in an instance) delays each start of the program by up to ten seconds; see
// launcher.StartDelay. Incus shows the instance as running during that delay, whereas Docker would call it restarting. Traefik ignores a restarting
// container along with the middlewares that it defines, so the state must not last much longer than the delay.

const (
	// shortRun is the duration below which a run counts as a crash. It is longer than the start delay plus a quick crash.
	shortRun = 15 * time.Second
	// delayedStart is the start delay plus the time that the instance needs to start.
	delayedStart = 11 * time.Second
	// crashLoopRuns is the number of consecutive short runs after which the launcher delays a start.
	crashLoopRuns = 3
)

// startHistory summarizes the starts of an instance that the polls have observed.
type startHistory struct {
	started   time.Time // the latest start
	shortRuns int       // number of consecutive short runs before the latest start
}

// withStart returns the history updated with the start time that the current poll has seen.
func (h startHistory) withStart(started time.Time) startHistory {
	switch {
	case started.Equal(h.started):
		return h
	case !h.started.IsZero() && started.Sub(h.started) < shortRun:
		return startHistory{started, h.shortRuns + 1}
	}
	return startHistory{started: started}
}

// isRestarting reports whether the instance is in a crash loop, and the launcher may still be delaying its program.
func (h startHistory) isRestarting(now time.Time) bool {
	return h.shortRuns >= crashLoopRuns && now.Sub(h.started) < delayedStart
}
