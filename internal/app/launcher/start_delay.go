package launcher

import (
	"strings"
	"time"
)

// This file rate-limits the restarts of a program that keeps exiting. Incus 6.0 and 7.0 stop restarting an instance after ten restarts within a
// minute, so the launcher delays each start by enough to stay below that limit.
//
// The limiter's only state is a timestamp, which every start moves restartInterval further ahead. A start is delayed if the timestamp is more than
// restartBurst in the future.

const (
	restartInterval = 10 * time.Second // time between the starts of a program that keeps exiting
	restartBurst    = 25 * time.Second // allows three starts in a row without a delay
)

// StartDelay returns how long to delay a start at the time now, and the limiter's next timestamp. due is the timestamp that the previous call
// returned, or zero for the first start.
func StartDelay(due, now time.Time) (wait time.Duration, next time.Time) {
	ahead := min(max(due.Sub(now), 0), restartBurst+restartInterval) // capped, because the clock may have been set back
	return max(ahead-restartBurst, 0), now.Add(ahead + restartInterval)
}

// WasDelayed reports whether the start at the given time was delayed. next is the timestamp that StartDelay returned for that start, which the
// launcher stores as the modification time of its own executable.
func WasDelayed(next, start time.Time) bool {
	ahead := next.Sub(start) - restartInterval                            // undoes the last step of StartDelay
	return ahead > restartBurst && ahead < restartBurst+2*restartInterval // a larger value must come from a different clock
}

// PauseNotice is the beginning of the line that the launcher prints before it delays a start. It is followed by the duration.
const PauseNotice = "launcher: the program was restarted several times, and starts again in "

// IsOnlyPause reports whether an instance's output consists only of PauseNotice, which means that the program has not started yet.
func IsOnlyPause(output string) bool {
	first, rest, _ := strings.Cut(strings.TrimSpace(output), "\n")
	return strings.HasPrefix(first, PauseNotice) && rest == ""
}
