package health

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// mayEnd reports whether the instance may have app.KeyEnds.
func (s *Monitored) mayEnd() bool {
	return s.App.Config[app.KeyEnds] != "" || (s.Previous != nil && s.Previous.Config[app.KeyEnds] != "")
}

// ending checks an instance whose main process may end. decided is false if the ordinary check applies.
func (c *Checker) ending(ctx context.Context, s *Monitored) (decided bool, unhealthy error) {
	if !s.mayEnd() {
		return false, nil
	}
	i, err := c.Reader.Instance(ctx, c.App, s.Name)
	switch {
	case err != nil:
		return true, fmt.Errorf("could not read instance %s: %w", s.Name, err)
	case i == nil || i.Config[app.KeyEnds] == "" || (s.Run != "" && i.Config[app.KeyRun] != s.Run):
		return false, nil
	case i.Running() && i.Config[app.KeyEnds] == app.MustEnd:
		s.Seen = i
		return true, errors.New("it has not ended yet")
	case i.Running():
		return false, nil
	}
	s.Seen, s.stoppedSince = i, time.Time{}
	unhealthy = c.exitStatus(ctx, s.Name)
	s.ended = unhealthy == nil
	return true, unhealthy
}

// exitStatus returns an error unless the main process of a stopped instance has ended with status 0.
func (c *Checker) exitStatus(ctx context.Context, instance string) error {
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
