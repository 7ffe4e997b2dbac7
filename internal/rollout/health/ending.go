package health

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file checks instances whose main process is allowed or required to exit, such as a one-off job in a stack. They have the tag app.KeyExitPolicy, and
// count as healthy once they have exited with status 0.

// mayEnd reports whether the App's current or previous configuration allows the main process to exit.
func (s *Monitored) mayEnd() bool {
	return s.App.Config[app.KeyExitPolicy] != "" || (s.Previous != nil && s.Previous.Config[app.KeyExitPolicy] != "")
}

// checkCompletion checks an instance whose main process may exit. If decided is true, unhealthy is the result of the health check. Otherwise the caller
// must run the ordinary check.
func (c *Checker) checkCompletion(ctx context.Context, s *Monitored) (decided bool, unhealthy error) {
	if !s.mayEnd() {
		return false, nil
	}

	i, err := c.Reader.Instance(ctx, c.App, s.Name)
	switch {
	case err != nil:
		return true, fmt.Errorf("could not read instance %s: %w", s.Name, err)
	case i == nil || i.Config[app.KeyExitPolicy] == "" || (s.CreatedByRun != "" && i.Config[app.KeyRun] != s.CreatedByRun):
		// The instance is gone, must keep running, or was replaced by another apply. The ordinary check handles all of these.
		return false, nil
	case i.Running() && i.Config[app.KeyExitPolicy] == app.MustEnd:
		s.Seen = i
		return true, errors.New("it has not ended yet")
	case i.Running(): // it may exit, but doesn't have to
		return false, nil
	}

	// The instance has stopped, so its exit status decides.
	s.Seen, s.stoppedSince = i, time.Time{}
	unhealthy = c.checkExitStatus(ctx, s.Name)
	s.ended = unhealthy == nil
	return true, unhealthy
}

// checkExitStatus returns an error unless the main process of a stopped instance has exited with status 0.
func (c *Checker) checkExitStatus(ctx context.Context, instance string) error {
	switch failure, known, err := c.Instances.GetInstanceExit(ctx, instance); {
	case err != nil:
		return fmt.Errorf("could not read the exit status of %s: %w", instance, err)
	case !known:
		return fmt.Errorf("%s has stopped, but its log has no exit status", instance)
	case failure != "":
		return AsTerminal(exitError{fmt.Errorf("the main process of %s ended on %s", instance, failure)})
	}
	return nil
}
