package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// This file contains the agent's main loop, and the lock and cleanup that surround each run. A process can be killed at any time, possibly while
// instances are frozen, so each run leaves a marker file until it has cleaned up.

const (
	stateFolder      = "/var/lib/homelab-ops-backup"
	readyFile        = stateFolder + "/ready"  // exists once firstStart has succeeded
	runLockFile      = stateFolder + "/turn"   // locked by the process that is running a backup or a cleanup
	checkLockFile    = stateFolder + "/check"  // locked by the process that is checking or pruning the repository
	pruneLockFile    = stateFolder + "/packs"  // restores take a shared lock, and pruning an exclusive one, because it moves the data that they read
	needsCleanupFile = stateFolder + "/untidy" // exists from the start of a run until everything is cleaned up

	// longWait is how long scheduled runs and restores wait for a lock or a failing repository (Process.maxWait). It is longer than the 30 minutes
	// after which restic considers any lock stale.
	longWait = 45 * time.Minute
	// shortWait replaces longWait in commands that a user is waiting for.
	shortWait = 10 * time.Second
	// firstStartTimeout is shorter than the timeout of the agent's health check, so that the user sees the cause of a failed start.
	firstStartTimeout = 2 * time.Minute
)

// Start prepares the container for Serve. On the first start, it also opens or creates the repository.
func (p *Process) Start(ctx context.Context) error {
	if !p.Machine.Exists(readyFile) {
		if err := p.firstStart(ctx); err != nil {
			return err
		}
	}

	// A power cut may have damaged the write-ahead log that waits on the agent's disk.
	if err := p.Machine.RemoveAll(logFolder); err != nil {
		return err
	}

	// Always clean up after a start, because a power cut may have lost the marker file.
	return p.Machine.Write(needsCleanupFile, nil)
}

// Serve runs the scheduled backups until ctx ends, and cleans up after any process of the agent that was killed.
func (p *Process) Serve(ctx context.Context) error {
	times, err := p.Settings.Times()
	if err != nil {
		return err
	}

	go p.watchFreezes(ctx)
	needsBackup := make(chan string, 16)
	logs := *p // a copy, because a run changes the process
	logs.restoreStore = newRestoreStore(p.Env, p.Settings.Project)
	go logs.watchLogs(ctx, needsBackup)

	schedule := &scheduler{Process: p, cronSchedule: times}
	defer schedule.checks.Wait()
	for lastLogged := ""; p.Clock.Sleep(ctx, time.Second) == nil; { // once a second, until ctx ends
		switch {
		case schedule.isDue():
			err = schedule.runDueStep(ctx)
		case schedule.standby.isDue(): // the last run left database clusters to the agents of other nodes, and their backups are still awaited
			err = schedule.standby.checkClusters(ctx)
		case len(needsBackup) > 0:
			err = p.backUpForLog(ctx, <-needsBackup)
		case p.Machine.Exists(needsCleanupFile): // only clean up
			err = p.runAfterCleanup(ctx, func() error { return nil })
		}

		// Log an error only once while it repeats. Masked returns its text without secrets.
		if text := p.Masked(err); text != lastLogged {
			if lastLogged = text; err != nil {
				p.Log.Print(text)
			}
		}
	}

	// Before exiting, wait for a backup in another process to end.
	return p.withRunLock(context.WithoutCancel(ctx), func() error { return nil })
}

// RunScheduled performs one scheduled run right now, and the check of the repository if it is due. The agent stores the result of the check.
func (p *Process) RunScheduled(ctx context.Context) error {
	times, err := p.Settings.Times()
	if err != nil {
		return err
	}
	defer p.checkAfterRun(ctx)
	return p.runBefore(ctx, times.Next(p.Clock.Now()))
}

// checkAfterRun runs the periodic check if it is due, and logs its failure.
func (p *Process) checkAfterRun(ctx context.Context) {
	if err := p.checkIfDue(ctx); err != nil {
		p.Log.Print(err)
	}
}

// runBefore performs a scheduled run that should finish before next, the time of the following run. A zero next means no such expectation.
func (p *Process) runBefore(ctx context.Context, next time.Time) error {
	p.maxWait = longWait
	return p.runAfterCleanup(ctx, func() error { return p.runBackups(ctx, nil, next) }) // nil selects all owners
}

// firstStart checks that the agent can use Incus, and opens the repository. It is the only place that creates a repository: if the repository is
// missing later, then a disk is not mounted or the backups are lost, and the user has to know.
func (p *Process) firstStart(ctx context.Context) error {
	ctx, stop := context.WithTimeoutCause(ctx, firstStartTimeout, fmt.Errorf("no answer within %s", firstStartTimeout))
	defer stop()

	// Taking a lock tests both the connection and the agent's permissions.
	held, err := p.leases.Take(ctx, p.Settings.Project, lease.NameOf("agent", p.Settings.Instance), "check")
	if err == nil {
		err = held.Forget(ctx) // release and delete the lock
	}
	if err != nil {
		return fmt.Errorf("the agent can't use Incus at %s: %w", p.Settings.Address, err)
	}

	err = p.WithRepository(ctx, func() error { return p.open(ctx) })
	// MustExist means that a previous agent has used the repository. If its disk is missing now, that is not fatal, because each run reports it.
	diskIsMissing := p.MustExist && errors.Is(err, errNoDisk)
	if err != nil && !diskIsMissing {
		return err
	}
	return p.Machine.Write(readyFile, nil)
}

// withRunLock calls do while holding the lock that allows only one of the agent's processes to run backups at a time.
func (p *Process) withRunLock(ctx context.Context, do func() error) error {
	return p.whileLocked(ctx, runLockFile, Exclusive, do)
}

func (p *Process) whileLocked(ctx context.Context, file string, mode LockMode, do func() error) error {
	unlock, err := p.Machine.Lock(ctx, file, mode)
	if err != nil {
		return err
	}
	defer unlock()
	return do()
}

// runAfterCleanup is like withRunLock, but first cleans up after the last run if necessary. It calls do even if the cleanup fails, and returns both
// errors.
func (p *Process) runAfterCleanup(ctx context.Context, do func() error) error {
	return p.withRunLock(ctx, func() (err error) {
		if p.Machine.Exists(needsCleanupFile) {
			err = p.recoverInterrupted(ctx)
		}
		return errors.Join(err, do())
	})
}

var errInterrupted = errors.New("the backup was interrupted: its agent was stopped or killed, or the server was restarted")

// cleanUp unfreezes the instances that a backup has frozen, and deletes its temporary snapshots and clones.
func (p *Process) cleanUp(ctx context.Context) (backup.Agent, error) {
	self, _, err := p.readSelf(ctx)
	if err == nil {
		err = self.Tidy(ctx)
	}
	if err != nil {
		return self, fmt.Errorf("could not clean up after the last backup: %w", err)
	}
	return self, nil
}

// recoverInterrupted cleans up after the last run, and records a failure for each backup whose status still says that it is running.
func (p *Process) recoverInterrupted(ctx context.Context) error {
	self, err := p.cleanUp(ctx)
	if err != nil {
		return err
	}
	p.releaseRepository(ctx)

	for owner, s := range self.Statuses() {
		if !s.Running {
			continue
		}
		cause := errInterrupted
		// One extra entry has the status of the run as a whole. Only that one is reported to the user's ping_url, so that it gets a single ping.
		if owner == backup.WholeRun {
			cause = errors.Join(cause, p.ping(ctx, cause))
		}
		if err := p.recordEnd(ctx, self, owner, s, cause); err != nil {
			return err
		}
	}
	return p.Machine.Remove(needsCleanupFile)
}
