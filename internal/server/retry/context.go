package retry

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Detached returns a context that ignores the cancellation of ctx and times out after limit. Use it for work that must not stop halfway.
func Detached(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), limit)
}

// Grace returns a context that outlives a cancellation of ctx by the grace period. If ctx times out instead, both end together.
func Grace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	lasting, end := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			select {
			case <-time.After(grace):
			case <-lasting.Done():
			}
		}
		end(context.Cause(ctx))
	})
	return lasting, func() {
		stop()
		end(context.Canceled)
	}
}

// ExplainCancel adds "the run was cancelled" to the error of a cancelled context. It returns other errors unchanged.
func ExplainCancel(err error) error {
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("the run was cancelled: %w", err)
	}
	return err
}
