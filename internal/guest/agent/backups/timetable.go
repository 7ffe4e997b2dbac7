package backups

import (
	"context"
	"errors"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

const (
	// bootWait lets the applications and the network start before a missed time is made up.
	bootWait = time.Minute
	// The pauses between the looks for a repository that was offline at the time of a backup double from firstLook to lastLook.
	firstLook = 15 * time.Second
	lastLook  = 15 * time.Minute
)

// offlineError is the failure of a run that has not reached the repository. Nothing was frozen for it.
type offlineError struct{ error }

func (e offlineError) Unwrap() error { return e.error }

// timetable decides when Serve backs up. It makes up for the times at which the server was off, or the repository was offline.
type timetable struct {
	*Process
	times   cron.Schedule
	next    time.Time // of the next run; zero until the agent has read its notes
	planned time.Time // the time of the schedule that the run is for
	standby standby
	missed  bool          // next is no time of the schedule
	look    time.Time     // of the next look for the repository; zero for none
	pause   time.Duration // before that look
}

// now has no monotonic reading, which stands still while the server is suspended.
func (t *timetable) now() time.Time { return t.Clock.Now().Round(0) }

func (t *timetable) due() bool {
	lookIsDue := !t.look.IsZero() && !t.now().Before(t.look)
	return lookIsDue || !t.now().Before(t.next)
}

// act does what is due.
func (t *timetable) act(ctx context.Context) error {
	switch {
	case t.next.IsZero():
		return t.read(ctx)
	case t.now().Before(t.next):
		t.wait = shortWait
		if err := t.WithRepository(ctx, func() error { return t.probe(ctx) }); err != nil {
			t.lookAgain()
			return err
		}
		t.missed = true
	case !t.missed:
		t.planned = t.next
	}
	after := t.times.Next(t.now())
	if t.missed {
		after = time.Time{} // it may come at any moment
	}
	err := t.runBefore(ctx, after)
	t.standby = t.standBy(t.planned)
	t.next = t.times.Next(t.now())
	t.missed = false
	if errors.As(err, new(offlineError)) {
		t.lookAgain()
		return err
	}
	t.look, t.pause = time.Time{}, 0
	if ctx.Err() != nil { // the next start repeats the run
		return err
	}
	self, _, unread := t.self(ctx)
	if unread != nil {
		return errors.Join(err, unread)
	}
	return errors.Join(err, self.SetTask(ctx, backup.Scheduling, backup.Status{Good: t.now().UTC()}))
}

func (t *timetable) lookAgain() {
	t.pause = min(max(2*t.pause, firstLook), lastLook)
	t.look = t.now().Add(t.pause)
}

// read continues the schedule where an earlier process, or an earlier agent, has left it.
func (t *timetable) read(ctx context.Context) error {
	self, _, err := t.self(ctx)
	if err != nil {
		return err
	}
	served := self.Task(backup.Scheduling).Good
	noted := served
	if served.IsZero() {
		served = self.Statuses()[backup.WholeRun].Began
	}
	if served.IsZero() || served.After(t.now()) {
		served = t.now().UTC()
	}
	if !served.Equal(noted) {
		if err := self.SetTask(ctx, backup.Scheduling, backup.Status{Good: served}); err != nil {
			return err
		}
	}
	t.next = t.times.Next(served)
	if t.next.Before(t.now()) {
		t.Log.Printf("the backup at %s was missed, and begins in %s", backup.When(t.next), bootWait)
		t.planned = t.next
		t.next = t.now().Add(bootWait)
		t.missed = true
	}
	return nil
}
