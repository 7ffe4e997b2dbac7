package provider_test

import (
	"context"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// providerClock returns the world's clock as a provider has it.
func (w *world) providerClock() retry.Clock {
	return rollouttest.MortalClock{Clock: &drowsyClock{fastClock: w.clock, polls: map[context.Context]poll{}}, Server: w.incus}
}

// drowsyClock oversleeps if its caller polls, which means that it asks for the same pause again and again. A wait of five minutes then looks
// 60 times instead of 700. Other pauses are exact.
type drowsyClock struct {
	*fastClock

	mu    sync.Mutex
	polls map[context.Context]poll // each replica has its own context
}

type poll struct {
	pause time.Duration
	times int
}

func (c *drowsyClock) Sleep(ctx context.Context, d time.Duration) error {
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
	c.reach(end)
	return context.Cause(ctx)
}

// reach advances the time to a moment, unless that has passed.
func (c *fastClock) reach(moment time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if moment.After(c.now) {
		c.now = moment
	}
}

// count returns how many times in a row a caller has asked for a pause.
func (c *drowsyClock) count(ctx context.Context, d time.Duration) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.polls[ctx]
	if p.pause != d {
		p = poll{pause: d}
	}
	p.times++
	c.polls[ctx] = p
	return p.times
}
