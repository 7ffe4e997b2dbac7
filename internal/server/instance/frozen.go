package instance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ErrPauseTooLong means that WhileFrozen reached its timeout and thawed the instances before the work was done.
var ErrPauseTooLong = errors.New("the pause took too long")

// WhileFrozen freezes the instances, calls work, and thaws them again. It returns how long the instances were paused.
//
// If the timeout expires or ctx is canceled, it thaws the instances immediately, but still waits for work to return. work is not canceled, because
// the server would continue its operations anyway.
func (c *Client) WhileFrozen(ctx context.Context, names []string, timeout time.Duration, work func(context.Context) error) (time.Duration, error) {
	began := c.Clock.Now()
	detached, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w (%s)", ErrPauseTooLong, timeout))
	defer cancel()

	var workErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		workErr = inParallel(names, func(name string) error {
			return retry.WhileTemporary(ctx, c.Clock, func() error { return c.freeze(detached, name) })
		})
		if workErr == nil && ctx.Err() == nil {
			workErr = work(detached)
		}
	}()

	select {
	case <-done:
	case <-ctx.Done():
	}
	cancelErr, thawErr := context.Cause(ctx), c.Thaw(detached, names)
	pause := c.Clock.Now().Sub(began)
	<-done
	if cancelErr != nil { // thaw again, because a freeze request may have completed after the first thaw
		return pause, errors.Join(cancelErr, c.Thaw(detached, names))
	}
	return pause, errors.Join(workErr, thawErr)
}

// freeze freezes an instance. It succeeds if the instance is already frozen or is stopped.
func (c *Client) freeze(ctx context.Context, name string) error {
	const noTimeout, force = 0, false
	err := c.setState(ctx, name, "freeze", noTimeout, force)
	if err == nil {
		return nil
	}
	current, _, readErr := c.Incus.GetInstance(ctx, name)
	if readErr == nil && (current.Status == incus.StatusFrozen || current.Status == incus.StatusStopped) {
		return nil
	}
	return fmt.Errorf("could not freeze %s: %w", name, err)
}

// CheckFrozen returns an error unless all instances are frozen. WhileFrozen skips an instance that has just crashed, and Incus may have restarted
// that instance since.
func (c *Client) CheckFrozen(ctx context.Context, names []string) error {
	return inParallel(names, func(name string) error {
		current, _, err := c.Incus.GetInstance(ctx, name)
		if err == nil && current.Status != incus.StatusFrozen {
			return fmt.Errorf("%s could not be frozen, because it was not running", name)
		}
		return err
	})
}

// Thaw unfreezes the instances. It succeeds for instances that are not frozen or no longer exist.
func (c *Client) Thaw(ctx context.Context, names []string) error {
	return inParallel(names, func(name string) error {
		return retry.WhileTemporary(ctx, c.Clock, func() error {
			err := c.Unfreeze(ctx, name)
			if err == nil {
				return nil
			}
			current, _, readErr := c.Incus.GetInstance(ctx, name)
			isNotFrozen := readErr == nil && (current.Running() || current.Status == incus.StatusStopped)
			if errors.Is(readErr, incus.ErrNotFound) || isNotFrozen {
				return nil
			}
			return fmt.Errorf("could not thaw %s: %w", name, err)
		})
	})
}

// inParallel calls do concurrently for each name, and joins the errors.
func inParallel(names []string, do func(name string) error) error {
	var calls sync.WaitGroup
	errs := make([]error, len(names))
	for n, name := range names {
		calls.Go(func() { errs[n] = do(name) })
	}
	calls.Wait()
	return errors.Join(errs...)
}
