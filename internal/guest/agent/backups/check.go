package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// checkIfDue checks the repository as Settings.Check says. A check that has failed is repeated after each run, on the same data.
func (p *Process) checkIfDue(ctx context.Context, self backup.Agent) error {
	wanted, last := p.Settings.Check, self.Task(backup.Checking)
	age := p.Clock.Now().Sub(last.Good)
	recent := age >= 0 && age < wanted.Every-wanted.Every/20 // the runs take different times, which must not cost a day
	if wanted.Every == 0 || (recent && last.Error == "") {
		return nil
	}
	if last.Error != "" {
		return p.check(ctx, self, last.Options...)
	}
	if wanted.Percent == 0 {
		return p.check(ctx, self)
	}
	parts := 100 / wanted.Percent // with a percentage, restic would choose at random, and might never read a pack
	return p.check(ctx, self, "--read-data-subset", fmt.Sprintf("%d/%d", last.Checks%parts+1, parts))
}

// checkNow is the command `backup check`.
func (p *Process) checkNow(ctx context.Context) error {
	p.wait = time.Minute
	self, _, err := p.self(ctx)
	if err != nil {
		return err
	}
	if err := p.WithRepository(ctx, func() error { return p.check(ctx, self, "--read-data") }); err != nil {
		return err
	}
	if err := p.failedCheck(ctx); err != nil {
		return errors.Join(err, p.ping(ctx, err))
	}
	p.Log.Print("the repository has no damage")
	return nil
}

// check records the outcome of `restic check`. It returns an error only if it has none to record.
func (p *Process) check(ctx context.Context, self backup.Agent, options ...string) error {
	s := self.Task(backup.Checking)
	s.Began = p.Clock.Now().UTC()
	s.Options = options
	_, err := p.restic(ctx, append([]string{"check", "--quiet"}, options...)...)
	if ctx.Err() != nil || exited(err, Locked) {
		return err
	}
	s.Error = p.Masked(err)
	if err == nil {
		s.Good = s.Began
		s.Checks++
	}
	return self.SetTask(ctx, backup.Checking, s)
}

// failedCheck returns backup.Agent.FailedCheck.
func (p *Process) failedCheck(ctx context.Context) error {
	self, _, err := p.self(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	return self.FailedCheck()
}
