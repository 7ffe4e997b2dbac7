package backups

import (
	"context"
	"errors"
	"sync"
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
	cronSchedule cron.Schedule
	nextRun      time.Time      // when the next run starts; zero until resume has read the stored state
	scheduledFor time.Time      // the scheduled time that the current run is for, which is earlier than nextRun when catching up
	standby      standby        // the database clusters that the last run left to other agents
	isCatchUp    bool           // the next run catches up on a missed run
	nextProbe    time.Time      // when to probe the offline repository again; zero if it is not offline
	probeDelay   time.Duration  // the current delay between probes
	checks       sync.WaitGroup // the check of the repository, which runs beside the following runs
}

// now returns the wall clock time. It strips the monotonic reading, because that clock stands still while the server is suspended.
func (s *scheduler) now() time.Time { return s.Clock.Now().Round(0) }

// isDue reports whether it is time to call runDueStep.
func (s *scheduler) isDue() bool {
	isProbeDue := !s.nextProbe.IsZero() && !s.now().Before(s.nextProbe)
	return isProbeDue || !s.now().Before(s.nextRun)
}

// runDueStep takes the step that is due: it reads the stored state, probes an offline repository, or performs a run. A successful probe is followed by a run
// at once.
func (s *scheduler) runDueStep(ctx context.Context) error {
	switch {
	case s.nextRun.IsZero(): // the agent has just started
		return s.resume(ctx)
	case s.now().Before(s.nextRun): // only a probe is due
		s.maxWait = shortWait // give up soon if the repository is still offline
		if err := s.WithRepository(ctx, func() error { return s.probeRepository(ctx) }); err != nil {
			s.scheduleProbe()
			return err
		}
		s.isCatchUp = true // the repository is back, so repeat the failed run now
	case !s.isCatchUp: // a regular run is due; for a catch-up run, resume has already set scheduledFor
		s.scheduledFor = s.nextRun
	}

	// A run reports an error if it lasts beyond the start of the following one.
	following := s.cronSchedule.Next(s.now())
	if s.isCatchUp {
		following = noNextRun // a catch-up run may start just before a scheduled time, so overrunning that time is not an error
	}
	err := s.runBefore(ctx, following)
	s.standby = s.newStandby(s.scheduledFor)
	s.nextRun = s.cronSchedule.Next(s.now())
	s.isCatchUp = false

	if errors.As(err, new(offlineError)) {
		s.scheduleProbe()
		return err
	}
	s.nextProbe, s.probeDelay = time.Time{}, 0

	checker := *s.Process // a copy, because the next run changes the process
	s.checks.Go(func() { checker.checkAfterRun(ctx) })

	// Record that the schedule has been handled up to now, unless the agent is stopping. In that case, its next start repeats the run.
	if ctx.Err() != nil {
		return err
	}
	self, _, readErr := s.readSelf(ctx)
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	return errors.Join(err, self.SetTask(ctx, backup.Scheduling, backup.Status{LastSuccess: s.now().UTC()}))
}

// scheduleProbe schedules the next probe of the repository, with exponential backoff.
func (s *scheduler) scheduleProbe() {
	s.probeDelay = min(max(2*s.probeDelay, minProbeDelay), maxProbeDelay)
	s.nextProbe = s.now().Add(s.probeDelay)
}

// resume sets s.nextRun from the state that an earlier process or an earlier agent has stored, so that the schedule continues where it left off.
func (s *scheduler) resume(ctx context.Context) error {
	self, _, err := s.readSelf(ctx)
	if err != nil {
		return err
	}

	// The status of the task backup.Scheduling stores the time up to which all scheduled runs have been handled.
	handledUntil := self.Task(backup.Scheduling).LastSuccess
	stored := handledUntil
	if handledUntil.IsZero() { // fall back on the start of the last run
		handledUntil = self.Statuses()[backup.WholeRun].Began
	}
	if handledUntil.IsZero() || handledUntil.After(s.now()) { // there was no run yet, or the clock has been set back
		handledUntil = s.now().UTC()
	}
	if !handledUntil.Equal(stored) {
		if err := self.SetTask(ctx, backup.Scheduling, backup.Status{LastSuccess: handledUntil}); err != nil {
			return err
		}
	}

	s.nextRun = s.cronSchedule.Next(handledUntil)
	if s.nextRun.Before(s.now()) {
		s.Log.Printf("the backup at %s was missed, and begins in %s", backup.When(s.nextRun), catchUpDelay)
		s.scheduledFor = s.nextRun
		s.nextRun = s.now().Add(catchUpDelay)
		s.isCatchUp = true
	}
	return nil
}
