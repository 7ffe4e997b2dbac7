package verdict

import (
	"net/http"
	"slices"
	"time"
)

const (
	// IdleLimit is how long a stack must be quiet, and its error unchanged, for an early end.
	IdleLimit = time.Minute
	// WritingLimit is how long an instance may fail while its stack makes progress.
	WritingLimit = 30 * time.Minute
	// afterWriting is the time for a start that follows a migration.
	afterWriting = time.Minute
)

// Work sums up the counters of a whole stack. The zero value stands for counters that can't be read.
type Work struct {
	IsQuiet    bool      // no instance has done much more than before the update, within IdleLimit
	ReachesOut bool      // it may wait for a database outside of it
	Advanced   time.Time // when it last wrote megabytes more than before the update, or logged a further step; zero for never
}

// Timing is the reason for a deadline.
type Timing int

// The values of Timing.
const (
	AsSet   Timing = iota
	Idle           // the time is up early
	Writing        // there is more time
)

func deadlineOf(e Evidence, faults []Finding) (time.Time, Timing) {
	asSet := e.Wait.Began.Add(e.Wait.Limit)
	if !e.Wait.FollowsWork {
		return asSet, AsSet
	}
	if isIdle(e, faults) {
		return e.Wait.Now, Idle
	}

	extended := e.Work.Advanced.Add(afterWriting + e.Wait.MinHealthy)
	if last := e.Wait.Began.Add(WritingLimit); extended.After(last) {
		extended = last
	}
	if extended.After(asSet) {
		return extended, Writing
	}
	return asSet, AsSet
}

// isIdle reports whether nothing will change the errors. Software that starts or migrates answers 502, 503 or not at all.
func isIdle(e Evidence, faults []Finding) bool {
	mayPass := func(f Finding) bool {
		answer := e.Answers.On(f.Port)
		return f.IsClosed || answer.Status != http.StatusInternalServerError || answer.MayBeOfBackend()
	}
	if e.IsUnhealthy || len(faults) == 0 || slices.ContainsFunc(faults, mayPass) {
		return false
	}
	isUnchanged := e.Wait.Now.Sub(e.Wait.Changed) >= IdleLimit && e.Wait.Now.Sub(e.Work.Advanced) >= IdleLimit
	return e.Work.IsQuiet && !e.Work.ReachesOut && isUnchanged
}
