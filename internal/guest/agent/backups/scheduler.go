package backups

import (
	"context"
	"errors"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

const (
	// catchUpDelay is how long the agent waits before it catches up on a missed run, so that the applications and the network can start first.
	catchUpDelay = time.Minute
	// If the repository is offline during a run, the agent probes it until it is back. The delay between probes doubles from minProbeDelay up to
	// maxProbeDelay.
	minProbeDelay = 15 * time.Second
	maxProbeDelay = 15 * time.Minute
)

// offlineError is the error of a run that could not reach the repository. Such a run has not frozen any instance.
type offlineError struct{ error }

func (e offlineError) Unwrap() error { return e.error }

// scheduler decides when Serve starts a run. Besides following the cron schedule, it catches up on runs that were missed because the server was off
// or the repository was offline.
type scheduler struct {
	*Process
	times      cron.Schedule
	next       time.Time     // when the next run starts; zero until resume has read the stored state
	planned    time.Time     // the scheduled time that the current run is for, which is earlier than next when catching up
	standby    standby       // the database clusters that the last run left to other agents
	missed     bool          // the next run catches up on a missed run
	nextProbe  time.Time     // when to probe the offline repository again; zero if it is not offline
	probeDelay time.Duration // the current delay between probes
}

// now returns the wall clock time. It strips the monotonic reading, because that clock stands still while the server is suspended.
func (t *scheduler) now() time.Time { return t.Clock.Now().Round(0) }

// due reports whether it is time to call act.
func (t *scheduler) due() bool {
	lookIsDue := !t.nextProbe.IsZero() && !t.now().Before(t.nextProbe)
	return lookIsDue || !t.now().Before(t.next)
}

// act takes the step that is due: it reads the stored state, probes an offline repository, or performs a run. A successful probe is followed by a run
// at once.
func (t *scheduler) act(ctx context.Context) error {
	switch {
	case t.next.IsZero():
		return t.resume(ctx)
	case t.now().Before(t.next): // only a probe is due
		t.wait = shortWait
		if err := t.WithRepository(ctx, func() error { return t.probe(ctx) }); err != nil {
			t.scheduleProbe()
			return err
		}
		t.missed = true
	case !t.missed:
		t.planned = t.next
	}

	following := t.times.Next(t.now())
	if t.missed {
		following = time.Time{} // a catch-up run may start just before a scheduled time, so overrunning that time is not an error
	}
	err := t.runBefore(ctx, following)
	t.standby = t.newStandby(t.planned)
	t.next = t.times.Next(t.now())
	t.missed = false

	if errors.As(err, new(offlineError)) {
		t.scheduleProbe()
		return err
	}
	t.nextProbe, t.probeDelay = time.Time{}, 0

	// Record that the schedule has been handled up to now, unless the agent is stopping. In that case, its next start repeats the run.
	if ctx.Err() != nil {
		return err
	}
	self, _, readErr := t.readSelf(ctx)
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	return errors.Join(err, self.SetTask(ctx, backup.Scheduling, backup.Status{Good: t.now().UTC()}))
}

// scheduleProbe schedules the next probe of the repository, with exponential backoff.
func (t *scheduler) scheduleProbe() {
	t.probeDelay = min(max(2*t.probeDelay, minProbeDelay), maxProbeDelay)
	t.nextProbe = t.now().Add(t.probeDelay)
}

// resume sets t.next from the state that an earlier process or an earlier agent has stored, so that the schedule continues where it left off.
func (t *scheduler) resume(ctx context.Context) error {
	self, _, err := t.readSelf(ctx)
	if err != nil {
		return err
	}

	handledUntil := self.Task(backup.Scheduling).Good
	stored := handledUntil
	if handledUntil.IsZero() {
		handledUntil = self.Statuses()[backup.WholeRun].Began
	}
	if handledUntil.IsZero() || handledUntil.After(t.now()) {
		handledUntil = t.now().UTC()
	}
	if !handledUntil.Equal(stored) {
		if err := self.SetTask(ctx, backup.Scheduling, backup.Status{Good: handledUntil}); err != nil {
			return err
		}
	}

	t.next = t.times.Next(handledUntil)
	if t.next.Before(t.now()) {
		t.Log.Printf("the backup at %s was missed, and begins in %s", backup.When(t.next), catchUpDelay)
		t.planned = t.next
		t.next = t.now().Add(catchUpDelay)
		t.missed = true
	}
	return nil
}
