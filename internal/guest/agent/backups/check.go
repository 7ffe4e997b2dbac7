package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file verifies the repository with `restic check`, periodically or on request. The result is stored on the agent's instance, as the status of
// the task backup.Checking.
//
// A check runs without being asked and may take hours, so it must not hold up a backup. It therefore runs beside the agent's own backups, and takes
// no lock in the repository, which would keep out the backups of other nodes and servers.

// checkIfDue runs the periodic check if it is due. All agents of a backup share one repository, so only one of them checks it.
func (p *Process) checkIfDue(ctx context.Context) error {
	agents, err := p.readAgents(ctx)
	if err != nil {
		return err
	}
	const anyNode = ""
	checker, err := agents.On(anyNode)
	if err != nil || checker.Name != p.Settings.Instance || !isCheckDue(p.Settings.Check, agents.LastCheck(), p.Clock.Now()) {
		return err
	}

	err = p.whileLocked(ctx, checkLockFile, IfFree, func() error {
		return p.WithRepository(ctx, func() error {
			if err := p.probeRepository(ctx); err != nil { // a repository that is offline is not damaged, and the backups report it
				return err
			}
			all, _ := p.listBackups(ctx) // if that fails, the check finds the cause
			return p.checkRepository(ctx, checkOptions(p.Settings.Check, agents.LastCheck(), all))
		})
	})
	if errors.Is(err, ErrInUse) { // the last check is still running
		return nil
	}
	return err
}

// isCheckDue reports whether a check is due. A failed check is repeated after every run.
func isCheckDue(config backup.Check, last backup.Status, now time.Time) bool {
	// Allow 5% of slack. Runs vary in length, and a check that is a few minutes short of being due must not slip to the next day's run.
	age := now.Sub(last.LastSuccess)
	isRecent := age >= 0 && age < config.Every-config.Every/20
	return !isRecent || last.Error != ""
}

// checkOptions returns the options that select the data of the next check. all are the backups in the repository.
func checkOptions(config backup.Check, last backup.Status, all []backup.Snapshot) []string {
	switch {
	case last.Error != "": // only the same data can show that the damage is repaired
		return last.Options
	case config.Percent == 0: // check only the repository's structure
		return nil
	case len(all) > 0 && estimateSize(all) <= config.ReadsAllUpTo:
		return []string{"--read-data"}
	}

	// Read the parts of the repository in rotation. Given a percentage, restic would choose packs at random, and might never read some of them.
	parts := 100 / config.Percent
	nextPart := last.Checks%parts + 1 // last.Checks counts the checks that have passed
	return []string{"--read-data-subset", fmt.Sprintf("%d/%d", nextPart, parts)}
}

// estimateSize estimates the size of a repository as that of each owner's largest backup, plus what the other backups have added. Asking restic would
// take nearly as long as the check itself.
func estimateSize(all []backup.Snapshot) (size int64) {
	all = slices.SortedFunc(slices.Values(all), func(a, b backup.Snapshot) int { return cmp.Or(cmp.Compare(b.Size, a.Size), a.Time.Compare(b.Time)) })
	isCounted := map[string]bool{}
	for _, s := range all {
		if isCounted[s.Owner] {
			size += s.Added
		} else {
			size += s.Size
		}
		isCounted[s.Owner] = true
	}
	return size
}

// checkNow implements the command `backup check`, which reads all data in the repository.
func (p *Process) checkNow(ctx context.Context) error {
	p.maxWait = time.Minute
	err := p.whileLocked(ctx, checkLockFile, Exclusive, func() error {
		return p.WithRepository(ctx, func() error { return p.checkRepository(ctx, []string{"--read-data"}) })
	})
	if err == nil {
		p.Log.Print("the repository has no damage")
	}
	return err
}

// checkRepository runs `restic check`, stores its result, and reports a failure to ping_url. It stores nothing if it was canceled, or if a lock kept
// it from confirming a failure.
func (p *Process) checkRepository(ctx context.Context, options []string) error {
	began := p.Clock.Now().UTC()
	arguments := append([]string{"check", "--quiet"}, options...)
	_, outcome := p.restic(ctx, append(arguments, "--no-lock")...)
	// Without a lock, the packs that another client prunes meanwhile look lost. So a new failure counts only if it repeats under the lock.
	if outcome != nil && ctx.Err() == nil && p.lastCheckError(ctx) == nil {
		_, outcome = p.restic(ctx, arguments...)
	}
	if ctx.Err() != nil || exitedWith(outcome, ExitLocked) {
		return outcome
	}

	agents, err := p.readAgents(ctx)
	if err != nil {
		return err
	}
	s := agents.LastCheck()
	s.Began = began
	s.Options = options
	s.Error = p.Masked(outcome)
	if outcome == nil {
		s.LastSuccess = began
		s.Checks++
	}
	if err := p.recordCheck(ctx, agents, s); err != nil || outcome == nil {
		return err
	}

	failure := p.lastCheckError(ctx)
	return errors.Join(failure, p.ping(ctx, failure))
}

// recordCheck stores the status of a check on all running agents, so that it outlives the loss of a node.
func (p *Process) recordCheck(ctx context.Context, agents backup.Agents, s backup.Status) (err error) {
	for _, a := range agents {
		if a.Running() {
			err = errors.Join(err, a.SetTask(ctx, backup.Checking, s))
		}
	}
	return err
}

// lastCheckError reads the stored result of the last check, and returns an error if that check failed.
func (p *Process) lastCheckError(ctx context.Context) error {
	agents, err := p.readAgents(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	return agents.FailedCheck()
}

// readAgents returns all agents of this backup. Unlike readSelf, it changes nothing in p, and so can be called beside a run.
func (p *Process) readAgents(ctx context.Context) (backup.Agents, error) {
	return backup.FindAgents(ctx, p.restoreStore, p.Settings.Name)
}
