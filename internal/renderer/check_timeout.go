package renderer

import (
	"context"
	"time"
)

type checkTimeoutKey struct{}

// WithCheckTimeout returns a context for one health check that expires after timeout. It also stores the timeout in the context, so that a Prober uses this
// value instead of its own default, which may be shorter.
func WithCheckTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithValue(ctx, checkTimeoutKey{}, timeout), timeout)
}

// CheckTimeout returns the timeout that WithCheckTimeout has set, or 0.
func CheckTimeout(ctx context.Context) time.Duration {
	timeout, _ := ctx.Value(checkTimeoutKey{}).(time.Duration)
	return timeout
}
