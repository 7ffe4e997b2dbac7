package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file verifies the repository with `restic check`, periodically or on request. The result is stored on the agent's instance, as the status of
// the task backup.Checking.

// checkIfDue runs the periodic check if Settings.Check says that it is due. A failed check is repeated after every run, on the same data.
func (p *Process) checkIfDue(ctx context.Context, self backup.Agent) error {
	config, last := p.Settings.Check, self.Task(backup.Checking)

	// Allow 5% of slack. Runs vary in length, and a check that is a few minutes short of being due must not slip to the next day's run.
	age := p.Clock.Now().Sub(last.LastSuccess)
	isRecent := age >= 0 && age < config.Every-config.Every/20
	isDisabled := config.Every == 0
	if isDisabled || (isRecent && last.Error == "") {
		return nil
	}

	if last.Error != "" {
		return p.checkRepository(ctx, self, last.Options...)
	}
	if config.Percent == 0 { // check only the repository's structure, and read no data
		return p.checkRepository(ctx, self)
	}

	// Read the parts of the repository in rotation. Given a percentage, restic would choose packs at random, and might never read some of them.
	parts := 100 / config.Percent
	nextPart := last.Checks%parts + 1 // last.Checks counts the checks that have passed
	return p.checkRepository(ctx, self, "--read-data-subset", fmt.Sprintf("%d/%d", nextPart, parts))
}

// checkNow implements the command `backup check`, which reads all data in the repository.
func (p *Process) checkNow(ctx context.Context) error {
	p.maxWait = time.Minute
	self, _, err := p.readSelf(ctx)
	if err != nil {
		return err
	}

	if err := p.WithRepository(ctx, func() error { return p.checkRepository(ctx, self, "--read-data") }); err != nil {
		return err
	}
	if err := p.lastCheckError(ctx); err != nil {
		return errors.Join(err, p.ping(ctx, err))
	}
	p.Log.Print("the repository has no damage")
	return nil
}

// checkRepository runs `restic check` and stores its result. A check that finds damage is not an error here; use lastCheckError for that. It
// returns an error if it was canceled, if the repository was locked, or if the result could not be stored.
func (p *Process) checkRepository(ctx context.Context, self backup.Agent, options ...string) error {
	s := self.Task(backup.Checking)
	s.Began = p.Clock.Now().UTC()
	s.Options = options
	_, err := p.restic(ctx, append([]string{"check", "--quiet"}, options...)...)
	if ctx.Err() != nil || exitedWith(err, ExitLocked) {
		return err
	}

	s.Error = p.Masked(err)
	if err == nil {
		s.LastSuccess = s.Began
		s.Checks++
	}
	return self.SetTask(ctx, backup.Checking, s)
}

// lastCheckError reads the stored result of the last check, and returns an error if that check failed.
func (p *Process) lastCheckError(ctx context.Context) error {
	self, _, err := p.readSelf(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	return self.FailedCheck()
}
