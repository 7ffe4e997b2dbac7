package incus

import (
	"context"
	"sync"
	"time"
)

// idleTime is how long the cache of plans lasts without a reader. Terraform may have changed something through another provider meanwhile.
const idleTime = 2 * time.Second

// Cached returns a copy of the client for refreshes and plans. All such copies reuse the answers to shared reads (see sharedRead), until the
// client writes or the reading pauses. With nil, the copy has no cache.
func (c *Client) Cached(now func() time.Time) *Client {
	copied := *c
	copied.now = now
	return &copied
}

// Uncached returns a context whose reads replace the answers in the cache. It is for a caller that waits for an answer to change.
func Uncached(ctx context.Context) context.Context {
	return context.WithValue(ctx, uncachedKey{}, true)
}

type uncachedKey struct{}

// cache is the memory of all plans of a process.
type cache struct {
	memory responseCache

	mu      sync.Mutex
	readers int
	used    time.Time
}

// use keeps the cache alive until done is called, however slow the server is.
func (c *cache) use(now func() time.Time) (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readers == 0 && now().Sub(c.used) >= idleTime {
		c.memory.invalidate(everything)
	}
	c.readers++

	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.readers--
		c.used = now()
	}
}
