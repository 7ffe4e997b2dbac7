package rollouttest

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// MortalClock is the clock of a process that a test may kill. Each of its waits fails from then on, so it stops instead of retrying.
type MortalClock struct {
	retry.Clock
	Server *incustest.Server
}

// Sleep implements retry.Clock.
func (c MortalClock) Sleep(ctx context.Context, d time.Duration) error {
	err := c.Clock.Sleep(ctx, d)
	if c.Server.Killed() {
		return incustest.ErrKilled
	}
	return err
}
