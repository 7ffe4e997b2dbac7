package launcher

import (
	"strings"
	"time"
)

// Incus 6.0 and 7.0 give up on an instance after ten restarts in a minute. These values stay below that, however the program exits.
const (
	restartPause = 10 * time.Second // between the starts of a program that keeps exiting
	restartBurst = 25 * time.Second // three starts need no pause
)

// StartDelay returns how long a start must wait. due is the result next of the previous call; zero for the first.
func StartDelay(due, now time.Time) (wait time.Duration, next time.Time) {
	ahead := min(max(due.Sub(now), 0), restartBurst+restartPause) // the clock may have been set back
	return max(ahead-restartBurst, 0), now.Add(ahead + restartPause)
}

// WasDelayed reports whether StartDelay has delayed the start at some time. next is its result of that name, which the launcher keeps as the time
// of modification of its own file.
func WasDelayed(next, start time.Time) bool {
	ahead := next.Sub(start) - restartPause
	return ahead > restartBurst && ahead < restartBurst+2*restartPause // anything later is from another clock
}

// PauseNotice begins the line that the launcher prints before it waits. The duration follows.
const PauseNotice = "launcher: the program was restarted several times, and starts again in "

// IsOnlyPause reports whether the output of a run says only that its program has not started yet.
func IsOnlyPause(output string) bool {
	first, rest, _ := strings.Cut(strings.TrimSpace(output), "\n")
	return strings.HasPrefix(first, PauseNotice) && rest == ""
}
