package retry

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Clock tells the time and waits.
type Clock interface {
	Now() time.Time
	// Sleep returns nil after d, or context.Cause(ctx) if ctx ends first.
	Sleep(ctx context.Context, d time.Duration) error
}

// SystemClock is the clock of this machine.
type SystemClock struct{}

// Now returns the current time.
func (SystemClock) Now() time.Time { return time.Now() }

// Sleep implements Clock.
func (SystemClock) Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Rereading is a Clock for the contexts of incus.Remember. After each wait, instances and volumes are read again.
type Rereading struct{ Clock }

// Sleep implements Clock.
func (r Rereading) Sleep(ctx context.Context, d time.Duration) error {
	defer incus.RecordWait(ctx)
	return r.Clock.Sleep(ctx, d)
}
