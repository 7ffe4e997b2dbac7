package retry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Temporary reports whether an error may resolve by itself: the server was busy, did not answer, or failed.
func Temporary(err error) bool {
	for _, kind := range []error{incus.ErrUnreachable, incus.ErrBusy, incus.ErrNoQuorum, incus.ErrOutcomeUnknown} {
		if errors.Is(err, kind) {
			return true
		}
	}
	var failed *incus.Error
	return errors.As(err, &failed) && failed.Kind == nil && failed.Status >= http.StatusInternalServerError
}

// WhileTemporary calls do again after each temporary error, for up to RollbackRetryTimeout.
func WhileTemporary(ctx context.Context, clock Clock, do func() error) error {
	end := clock.Now().Add(RollbackRetryTimeout)
	for {
		err := do()
		if err == nil || !Temporary(err) || !clock.Now().Before(end) || clock.Sleep(ctx, RetryDelay) != nil {
			return err
		}
	}
}

// WhileBusy retries do while the server is busy, until the deadline. This is safe because a request rejected as busy has no effect.
func WhileBusy(ctx context.Context, clock Clock, deadline time.Time, do func() error) error {
	for {
		err := do()
		if err == nil || !errors.Is(err, incus.ErrBusy) || !clock.Now().Before(deadline) {
			return err
		}
		if cancel := clock.Sleep(ctx, BusyDelay); cancel != nil {
			return fmt.Errorf("%w (last answer: %w)", cancel, err)
		}
	}
}
