package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

const (
	stateFolder = "/var/lib/homelab-ops-backup"
	readyFile   = stateFolder + "/ready"  // the first start has opened the repository
	turnFile    = stateFolder + "/turn"   // locked by the process that backs up
	packsFile   = stateFolder + "/packs"  // locked by the restores, or by the pruning that would move their data
	untidyFile  = stateFolder + "/untidy" // exists from the start of a run until all is cleaned up

	// nightlyWait outlasts the 30 minutes after which restic calls any lock stale.
	nightlyWait = 45 * time.Minute
	// shortWait is for the commands that a user waits for.
	shortWait = 10 * time.Second
	// openLimit ends a first start before the health gate would, which could not tell the cause.
	openLimit = 2 * time.Minute
)

// Start prepares the container for Serve.
func (p *Process) Start(ctx context.Context) error {
	if !p.Machine.Exists(readyFile) {
		if err := p.firstStart(ctx); err != nil {
			return err
		}
	}
	return p.Machine.Write(untidyFile, nil) // a power cut may have lost it
}

// Serve runs the schedule, and cleans up after each process that was killed.
func (p *Process) Serve(ctx context.Context) error {
	times, err := p.Settings.Times()
	if err != nil {
		return err
	}
	go p.watchFreezes(ctx)
	schedule := &timetable{Process: p, times: times}
	for last := ""; p.Clock.Sleep(ctx, time.Second) == nil; {
		switch {
		case schedule.due():
			err = schedule.act(ctx)
		case schedule.standby.due():
			err = schedule.standby.act(ctx)
		case p.Machine.Exists(untidyFile):
			err = p.afterTidying(ctx, func() error { return nil })
		}
		if text := p.Masked(err); text != last {
			if last = text; err != nil {
				p.Log.Print(text)
			}
		}
	}
	return p.takeTurn(context.WithoutCancel(ctx), func() error { return nil })
}

// RunScheduled does what is due at a time of the schedule.
func (p *Process) RunScheduled(ctx context.Context) error {
	times, err := p.Settings.Times()
	if err != nil {
		return err
	}
	return p.runBefore(ctx, times.Next(p.Clock.Now()))
}

func (p *Process) runBefore(ctx context.Context, next time.Time) error {
	p.wait = nightlyWait
	return p.afterTidying(ctx, func() error { return p.run(ctx, nil, next) })
}

// firstStart is the only place that creates a repository. If it is missing later, a disk is not mounted or the backups are lost.
func (p *Process) firstStart(ctx context.Context) error {
	ctx, stop := context.WithTimeoutCause(ctx, openLimit, fmt.Errorf("no answer within %s", openLimit))
	defer stop()
	held, err := p.leases.Take(ctx, p.Settings.Project, lease.NameOf("agent", p.Settings.Instance), "check")
	if err == nil {
		err = held.Forget(ctx)
	}
	if err != nil {
		return fmt.Errorf("the agent can't use Incus at %s: %w", p.Settings.Address, err)
	}
	err = p.WithRepository(ctx, func() error { return p.open(ctx) })
	diskIsMissing := p.MustExist && errors.Is(err, errNoDisk) // each run reports that
	if err != nil && !diskIsMissing {
		return err
	}
	return p.Machine.Write(readyFile, nil)
}

// takeTurn calls do while no other process does.
func (p *Process) takeTurn(ctx context.Context, do func() error) error {
	return p.whileLocked(ctx, turnFile, Exclusive, do)
}

func (p *Process) whileLocked(ctx context.Context, file string, how LockMode, do func() error) error {
	unlock, err := p.Machine.Lock(ctx, file, how)
	if err != nil {
		return err
	}
	defer unlock()
	return do()
}

// afterTidying is takeTurn, and first cleans up after the last run. If that fails, do still runs and reports it.
func (p *Process) afterTidying(ctx context.Context, do func() error) error {
	return p.takeTurn(ctx, func() (err error) {
		if p.Machine.Exists(untidyFile) {
			err = p.recover(ctx)
		}
		return errors.Join(err, do())
	})
}

var errInterrupted = errors.New("the backup was interrupted: its agent was stopped or killed, or the server was restarted")

func (p *Process) tidy(ctx context.Context) (backup.Agent, error) {
	self, _, err := p.self(ctx)
	if err == nil {
		err = self.Tidy(ctx)
	}
	if err != nil {
		return self, fmt.Errorf("could not clean up after the last backup: %w", err)
	}
	return self, nil
}

// recover cleans up, and reports the backups that have not ended.
func (p *Process) recover(ctx context.Context) error {
	self, err := p.tidy(ctx)
	if err != nil {
		return err
	}
	p.releaseRepository(ctx)
	for owner, s := range self.Statuses() {
		if !s.Running {
			continue
		}
		cause := errInterrupted
		if owner == backup.WholeRun {
			cause = errors.Join(cause, p.ping(ctx, cause))
		}
		if err := p.end(ctx, self, owner, s, cause); err != nil {
			return err
		}
	}
	return p.Machine.Remove(untidyFile)
}
