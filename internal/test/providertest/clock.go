package providertest

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ProviderClock returns the world's clock as a provider has it.
func (w *World) ProviderClock() retry.Clock {
	return rollouttest.MortalClock{Clock: &DrowsyClock{FastClock: w.Clock, polls: map[context.Context]Poll{}}, Server: w.Incus}
}

// DrowsyClock oversleeps if its caller polls, which means that it asks for the same pause again and again. A wait of five minutes then looks
// 60 times instead of 700. Other pauses are exact.
type DrowsyClock struct {
	*FastClock

	mu    sync.Mutex
	polls map[context.Context]Poll // each replica has its own context
}

// Poll counts equal pauses in a row.
type Poll struct {
	pause time.Duration
	times int
}

// Sleep implements retry.Clock.
func (c *DrowsyClock) Sleep(ctx context.Context, d time.Duration) error {
	switch times := c.count(ctx, d); {
	case times > 20:
		d = max(d, 10*time.Second)
	case times > 2:
		d = max(d, time.Second)
	}

	// Replicas wait side by side. Without this pause, one could use up the deadline of another that has not had the CPU.
	// In a synctest bubble, it lasts until all others wait too.
	end := c.Now().Add(d)
	time.Sleep(d / 1000)
	c.Reach(end)
	return context.Cause(ctx)
}

// Reach advances the time to a moment, unless that has passed.
func (c *FastClock) Reach(moment time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if moment.After(c.Time) {
		c.Time = moment
	}
}

// count returns how many times in a row a caller has asked for a pause.
func (c *DrowsyClock) count(ctx context.Context, d time.Duration) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.polls[ctx]
	if p.pause != d {
		p = Poll{pause: d}
	}
	p.times++
	c.polls[ctx] = p
	return p.times
}
