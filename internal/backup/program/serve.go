//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

const (
	stateFolder = "/var/lib/homelab-ops-backup"
	readyFile   = stateFolder + "/ready"  // the first start has opened the repository
	turnFile    = stateFolder + "/turn"   // locked by the process that backs up
	packsFile   = stateFolder + "/packs"  // locked by the restores, or by the pruning that would move their data
	untidyFile  = stateFolder + "/untidy" // exists from the start of a run until all is cleaned up

	// nightlyWait outlasts the 30 minutes after which restic calls any lock stale.
	nightlyWait = 45 * time.Minute
	// openLimit ends a first start before the health gate would, which could not tell the cause.
	openLimit = 2 * time.Minute
	// stopLimit is the time to thaw and to ping. Incus refuses the rest of the clean-up while it stops the agent.
	stopLimit = 8 * time.Second
)

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// serve runs the schedule, and cleans up after each process that was killed.
func (a *agent) serve(ctx context.Context) error {
	times, err := a.Settings.Times()
	if err == nil { // restic takes a lock with its own host name for stale, if it doesn't see the process
		name := a.Settings.Origin() + "-" + a.Settings.Instance
		err = syscall.Sethostname([]byte(name[:min(len(name), 63)]))
	}
	if err == nil && !exists(readyFile) {
		err = a.firstStart(ctx)
	}
	if err == nil {
		err = os.WriteFile(untidyFile, nil, 0o600) // a power cut may have lost it
	}
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() {
		_ = syscall.Kill(-1, syscall.SIGTERM) // for `backup now`
		time.AfterFunc(stopLimit, func() { os.Exit(0) })
	})
	a.wait = nightlyWait
	for next, last := times.Next(time.Now()), ""; sleep(ctx, time.Second) == nil; {
		switch {
		case !time.Now().Before(next):
			err = a.alone(ctx, func() error { return a.run(ctx, nil, times.Next(time.Now())) })
			next = times.Next(time.Now())
		case exists(untidyFile):
			err = a.alone(ctx, func() error { return nil })
		}
		if text := a.masked(err); text != last {
			if last = text; err != nil {
				log.Print(text)
			}
		}
	}
	return takeTurn(context.WithoutCancel(ctx), func() error { return nil })
}

// firstStart is the only place that creates a repository. If it is missing later, a disk is not mounted or the backups are lost.
func (a *agent) firstStart(ctx context.Context) error {
	ctx, stop := context.WithTimeoutCause(ctx, openLimit, fmt.Errorf("no answer within %s", openLimit))
	defer stop()
	held, err := a.leases.Take(ctx, a.Settings.Project, lease.NameOf("agent", a.Settings.Instance), "check")
	if err == nil {
		err = held.Forget(ctx)
	}
	if err != nil {
		return fmt.Errorf("the agent can't use Incus at %s: %w", a.Settings.Address, err)
	}
	if err := a.open(ctx); err != nil {
		return err
	}
	return os.WriteFile(readyFile, nil, 0o600)
}

func sleep(ctx context.Context, pause time.Duration) error {
	return retry.SystemClock{}.Sleep(ctx, pause)
}

// takeTurn calls do while no other process does.
func takeTurn(ctx context.Context, do func() error) error {
	return whileLocked(ctx, turnFile, syscall.LOCK_EX, do)
}

// whileLocked waits for the lock of a file, and calls do. The kernel ends the lock of a killed process.
func whileLocked(ctx context.Context, name string, how int, do func() error) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	defer file.Close()
	for {
		if err = syscall.Flock(int(file.Fd()), how|syscall.LOCK_NB); err == nil {
			return do()
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		if err := sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// alone is takeTurn, and first cleans up after the last run. If that fails, do still runs and reports it.
func (a *agent) alone(ctx context.Context, do func() error) error {
	return takeTurn(ctx, func() (err error) {
		if exists(untidyFile) {
			err = a.recover(ctx)
		}
		return errors.Join(err, do())
	})
}

var errInterrupted = errors.New("the backup was interrupted: its agent was stopped or killed, or the server was restarted")

func (a *agent) tidy(ctx context.Context) (backup.Agent, error) {
	self, _, err := a.self(ctx)
	if err == nil {
		err = self.Tidy(ctx)
	}
	if err != nil {
		return self, fmt.Errorf("could not clean up after the last backup: %w", err)
	}
	return self, nil
}

// recover cleans up, and reports the backups that have not ended.
func (a *agent) recover(ctx context.Context) error {
	self, err := a.tidy(ctx)
	if err != nil {
		return err
	}
	for owner, s := range self.Statuses() {
		if !s.Running {
			continue
		}
		cause := errInterrupted
		if owner == backup.WholeRun {
			cause = errors.Join(cause, a.ping(ctx, cause))
		}
		if err := a.end(ctx, self, owner, s, cause); err != nil {
			return err
		}
	}
	return os.Remove(untidyFile)
}
