package dockerapi

import "time"

// After a few quick crashes, the launcher delays each start by up to ten seconds; see launcher.Pace. Incus shows the instance as running
// meanwhile, but Docker calls such a container restarting. It stays up for proxies, because its next run may work, and other routes may
// need its middlewares.

const (
	// shortRun is longer than that delay together with a crash.
	shortRun = 15 * time.Second
	// crashLoop is the number of short runs in a row from which an instance counts as restarting. One may be a restart by hand.
	crashLoop = 2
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

// isRestarting reports whether the instance keeps crashing, and has not yet run longer than before.
func (r runs) isRestarting(now time.Time) bool {
	return r.short >= crashLoop && now.Sub(r.started) < shortRun
}
