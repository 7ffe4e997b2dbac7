package providertest

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ProviderClock returns the clock to pass to a provider. It shares its time with w.Clock, speeds up polling (see DrowsyClock), and makes every Sleep
// fail once the test has killed the provider.
func (w *World) ProviderClock() retry.Clock {
	return rollouttest.MortalClock{Clock: &DrowsyClock{FastClock: w.Clock, polls: map[context.Context]Poll{}}, Server: w.Incus}
}

// DrowsyClock speeds up tests by stretching the intervals of polling loops, which it recognizes by repeated Sleep calls with the same duration. A wait
// of five minutes then takes 60 polls instead of 700. Other sleeps are exact.
type DrowsyClock struct {
	*FastClock

	mu    sync.Mutex
	polls map[context.Context]Poll // keyed by context, because each replica has its own
}

// Poll counts consecutive Sleep calls with the same duration.
type Poll struct {
	interval time.Duration
	times    int
}

// Sleep implements retry.Clock.
func (c *DrowsyClock) Sleep(ctx context.Context, d time.Duration) error {
	switch times := c.count(ctx, d); {
	case times > 20:
		d = max(d, 10*time.Second)
	case times > 2:
		d = max(d, time.Second)
	}

	// Replicas wait concurrently on one shared clock. Without a short real sleep, one goroutine could advance the clock past the deadline of
	// another that has not been scheduled yet. In a synctest bubble, this sleep lasts until all other goroutines are blocked too.
	end := c.Now().Add(d)
	time.Sleep(d / 1000)
	c.Reach(end)
	return context.Cause(ctx)
}

// Reach advances the clock to moment, unless it is already later.
func (c *FastClock) Reach(moment time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if moment.After(c.Time) {
		c.Time = moment
	}
}

// count records a Sleep call, and returns how many times in a row the caller has slept for the duration d.
func (c *DrowsyClock) count(ctx context.Context, d time.Duration) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.polls[ctx]
	if p.interval != d {
		p = Poll{interval: d}
	}
	p.times++
	c.polls[ctx] = p
	return p.times
}
