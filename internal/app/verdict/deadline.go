package verdict

import (
	"net/http"
	"slices"
	"time"
)

// This file determines how long a failing new version may take to become healthy. Unless the user has set healthy_deadline, the deadline adapts: it
// is extended while the stack appears to be migrating its data, and it ends early if the stack is idle and keeps returning the same error.

const (
	// IdleLimit is how long a stack must be idle, with an unchanged error, before the wait ends early.
	IdleLimit = time.Minute
	// WritingLimit is the longest time for which an instance may keep failing while its stack makes progress.
	WritingLimit = 30 * time.Minute
	// startupAfterProgress is the time that the software gets to start up after the last sign of progress, such as the end of a migration.
	startupAfterProgress = time.Minute
)

// Work summarizes the activity of all instances of a stack. The zero value means that their resource counters can't be read.
type Work struct {
	// IsQuiet is set if no instance has been much busier during the last IdleLimit than it was before the update.
	IsQuiet bool
	// HasExternalDB is set if the stack may be waiting for a database outside the stack.
	HasExternalDB bool
	// LastProgress is the time of the last sign of progress, or zero if there was none. Progress means that the stack wrote megabytes more than it did
	// before the update, or logged a new step.
	LastProgress time.Time
}

// Timing is the reason for a deadline.
type Timing int

// The values of Timing.
const (
	AsSet   Timing = iota // the configured or default deadline applies
	Idle                  // the wait ends early, because the stack is idle
	Writing               // the deadline is extended, because the stack makes progress
)

// deadlineOf returns the time at which to give up on the new version, and the reason for that time.
func deadlineOf(e Evidence, faults []Finding) (time.Time, Timing) {
	configured := e.Wait.Began.Add(e.Wait.Limit)
	if !e.Wait.IsAdaptive {
		return configured, AsSet
	}
	if isIdle(e, faults) {
		return e.Wait.Now, Idle
	}

	extended := e.Work.LastProgress.Add(startupAfterProgress + e.Wait.MinHealthy)
	if latest := e.Wait.Began.Add(WritingLimit); extended.After(latest) {
		extended = latest
	}
	if extended.After(configured) {
		return extended, Writing
	}
	return configured, AsSet
}

// isIdle reports whether further waiting is pointless, because every fault is the application's own status 500 and nothing is happening in the stack.
// Other failures may still resolve: software that is starting or migrating responds with 502 or 503, or not at all.
func isIdle(e Evidence, faults []Finding) bool {
	mayResolve := func(f Finding) bool {
		response := e.Responses.OnPort(f.Port)
		return f.IsClosed || response.Status != http.StatusInternalServerError || response.MayBeOfBackend()
	}
	if e.IsUnhealthy || len(faults) == 0 || slices.ContainsFunc(faults, mayResolve) {
		return false
	}

	isUnchanged := e.Wait.Now.Sub(e.Wait.LastChange) >= IdleLimit && e.Wait.Now.Sub(e.Work.LastProgress) >= IdleLimit
	return e.Work.IsQuiet && !e.Work.HasExternalDB && isUnchanged
}
