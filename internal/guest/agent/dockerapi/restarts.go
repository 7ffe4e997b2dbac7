package dockerapi

import "time"

// After a few quick crashes, the launcher delays each start by up to ten seconds; see launcher.StartDelay. Incus shows the instance as running
// meanwhile, but Docker calls such a container restarting. Traefik ignores it then, with its middlewares, so the state must not
// outlast the delay by much.

const (
	// shortRun is longer than that delay together with a crash.
	shortRun = 15 * time.Second
	// delayedStart is that delay together with the start of the instance.
	delayedStart = 11 * time.Second
	// crashLoop is the number of short runs in a row after which the launcher delays a start.
	crashLoop = 3
)

// runs is what the surveys have seen of the starts of an instance.
type runs struct {
	started time.Time // the latest one
	short   int       // how many runs in a row before it were short
}

func (r runs) with(started time.Time) runs {
	switch {
	case started.Equal(r.started):
		return r
	case !r.started.IsZero() && started.Sub(r.started) < shortRun:
		return runs{started, r.short + 1}
	}
	return runs{started: started}
}

// isRestarting reports whether the instance keeps crashing, and its program may not have started yet.
func (r runs) isRestarting(now time.Time) bool {
	return r.short >= crashLoop && now.Sub(r.started) < delayedStart
}
