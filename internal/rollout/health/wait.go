package health

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ErrTimeout means that an instance did not pass its gate before the deadline.
var ErrTimeout = errors.New("not healthy in time")

// Terminal wraps a permanent error, which makes Wait stop retrying.
type Terminal struct{ error }

func (t Terminal) Unwrap() error { return t.error }

// AsTerminal marks an error as Terminal.
func AsTerminal(err error) error { return Terminal{err} }

// IsTerminal reports whether an error is permanent, so that waiting can't fix it.
func IsTerminal(err error) bool {
	var t Terminal
	return errors.As(err, &t) || errors.Is(err, renderer.ErrTerminal)
}

// Wait calls check until the gate passes. Otherwise it returns the first terminal error, ErrTimeout at the deadline, or the cause of
// ctx's cancellation. The interval function computes each pause from the time elapsed since the first check.
func Wait(ctx context.Context, clock retry.Clock, gate *Gate, interval func(waited time.Duration) time.Duration, check func(context.Context) error) error {
	began := clock.Now()
	for {
		unhealthy := check(ctx)
		if err := context.Cause(ctx); err != nil {
			return err
		}
		now := clock.Now()
		switch verdict := gate.Check(now, unhealthy); {
		case verdict == Passed:
			return nil
		case IsTerminal(unhealthy):
			return unhealthy
		case verdict == TimedOut:
			return ErrTimeout
		}
		if gate.OnWait != nil {
			gate.OnWait(now)
		}
		if err := clock.Sleep(ctx, gate.Next(now, interval(now.Sub(began)))); err != nil {
			return err
		}
	}
}

// Every returns a constant interval for Wait.
func Every(interval time.Duration) func(time.Duration) time.Duration {
	return func(time.Duration) time.Duration { return interval }
}

// WithLast annotates err with the error of the latest failed check. If unhealthy is nil, it returns err unchanged.
func WithLast(err, unhealthy error) error {
	if unhealthy == nil {
		return err
	}
	return fmt.Errorf("%w.\nLast error: %w", err, unhealthy)
}
