package launcher

import "time"

// Incus 6.0 and 7.0 give up on an instance after ten restarts in a minute. These values stay below that, however the program exits.
const (
	restartPause = 10 * time.Second // between the starts of a program that keeps exiting
	restartBurst = 25 * time.Second // three starts need no pause
)

// Pace returns how long a start must wait. due is the result next of the previous call; zero for the first.
func Pace(due, now time.Time) (wait time.Duration, next time.Time) {
	ahead := min(max(due.Sub(now), 0), restartBurst+restartPause) // the clock may have been set back
	return max(ahead-restartBurst, 0), now.Add(ahead + restartPause)
}
