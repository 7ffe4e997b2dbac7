package rollouttest

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// MortalClock is the clock of a provider process that a test can kill through the fake server. After the kill, every Sleep returns an error, so that
// the engine gives up instead of retrying its failed requests.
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
