package incus

import (
	"strings"
	"sync"
	"time"
)

// A cached response expires if it is unused for idleTime, or older than maxAge.
const (
	idleTime = 2 * time.Second
	maxAge   = 30 * time.Second
)

// Cached returns a copy of the client that briefly caches the responses of shared reads (see sharedRead). It may miss recent changes,
// so use it only for refreshes and plans. Terraform refreshes ten resources at a time. Without the cache, each batch would list all
// instances again. With nil, the copy has no cache.
func (c *Client) Cached(now func() time.Time) *Client {
	copied := *c
	copied.now = now
	return &copied
}

// collection returns the project and the kind of object that a call is about, such as "default instances".
func (c *Client) collection(k call) string {
	kind, _, _ := strings.Cut(strings.TrimPrefix(k.path, "/1.0/"), "/")
	if kind == "storage-pools" { // a volume lists the instances that use it
		kind = "instances"
	}
	return c.project + " " + kind
}

// wrote forgets the responses that a write has outdated.
func (c *Client) wrote(k call) {
	c.link.cache.drop(c.collection(k))
}

// cache stores successful responses, grouped by collection. Each write request drops the responses of its collection.
type cache struct {
	mu          sync.Mutex
	collections map[string]map[string]*cached
}

type cached struct {
	value          any
	received, used time.Time
}

// get returns the stored response for a key. If there is none, it calls send.
func (c *cache) get(collection, key string, now func() time.Time, send func() (any, error)) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.collections[collection] == nil {
		c.collections[collection] = map[string]*cached{}
	}
	entries := c.collections[collection] // if drop runs during send, this map is orphaned, so the stale response is never reused
	if last := entries[key]; last != nil && now().Sub(last.used) < idleTime && now().Sub(last.received) < maxAge {
		last.used = now()
		return last.value, nil
	}
	c.mu.Unlock()
	value, err := send()
	c.mu.Lock()
	if err == nil {
		entries[key] = &cached{value, now(), now()}
	}
	return value, err
}

func (c *cache) drop(collection string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.collections, collection)
}
