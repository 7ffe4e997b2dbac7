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

// ErrPauseTooLong means that WhileFrozen has thawed the instances before its work was done.
var ErrPauseTooLong = errors.New("the pause took too long")

// WhileFrozen freezes instances, calls take, and thaws them. At the limit or a cancellation, it thaws them at once, and then waits for take: the
// server would go on anyway. It returns the length of the pause.
func (c *Client) WhileFrozen(ctx context.Context, names []string, limit time.Duration, take func(context.Context) error) (time.Duration, error) {
	began := c.Clock.Now()
	lasting, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w (%s)", ErrPauseTooLong, limit))
	defer cancel()
	var failed error
	done := make(chan struct{})
	go func() {
		defer close(done)
		failed = atOnce(names, func(name string) error {
			return retry.WhileTemporary(ctx, c.Clock, func() error { return c.freeze(lasting, name) })
		})
		if failed == nil && ctx.Err() == nil {
			failed = take(lasting)
		}
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	late, stuck := context.Cause(ctx), c.Thaw(lasting, names)
	pause := c.Clock.Now().Sub(began)
	if <-done; late != nil { // a freeze may have come after the thaw
		return pause, errors.Join(late, c.Thaw(lasting, names))
	}
	return pause, errors.Join(failed, stuck)
}

func (c *Client) freeze(ctx context.Context, name string) error {
	err := c.setState(ctx, name, "freeze", 0, false)
	if err == nil {
		return nil
	}
	if now, _, look := c.Incus.GetInstance(ctx, name); look == nil && (now.Status == incus.StatusFrozen || now.Status == incus.StatusStopped) {
		return nil
	}
	return fmt.Errorf("could not freeze %s: %w", name, err)
}

// CheckFrozen returns an error unless all instances are frozen. An instance that had just crashed could not be frozen, and Incus may have restarted it.
func (c *Client) CheckFrozen(ctx context.Context, names []string) error {
	return atOnce(names, func(name string) error {
		now, _, err := c.Incus.GetInstance(ctx, name)
		if err == nil && now.Status != incus.StatusFrozen {
			return fmt.Errorf("%s could not be frozen, because it was not running", name)
		}
		return err
	})
}

// Thaw makes sure that none of the instances is frozen.
func (c *Client) Thaw(ctx context.Context, names []string) error {
	return atOnce(names, func(name string) error {
		return retry.WhileTemporary(ctx, c.Clock, func() error {
			err := c.Unfreeze(ctx, name)
			if err == nil {
				return nil
			}
			now, _, look := c.Incus.GetInstance(ctx, name)
			if errors.Is(look, incus.ErrNotFound) || (look == nil && (now.Running() || now.Status == incus.StatusStopped)) {
				return nil
			}
			return fmt.Errorf("could not thaw %s: %w", name, err)
		})
	})
}

func atOnce(names []string, do func(name string) error) error {
	var calls sync.WaitGroup
	errs := make([]error, len(names))
	for n, name := range names {
		calls.Go(func() { errs[n] = do(name) })
	}
	calls.Wait()
	return errors.Join(errs...)
}
