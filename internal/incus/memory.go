package incus

import (
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

// This file caches the responses to read requests for the duration of one plan or apply, so that its steps can each read what they need without repeating
// requests. The cache (type responseCache) travels in the context.

// Remember returns a context with a new response cache, for the plan or the apply of one resource. With this context, a shared read (see sharedRead) is
// only sent again after its cached response has been invalidated:
//   - Settings (networks, ACLs, pools, projects and single profiles) are invalidated by a write to them.
//   - Everything else, such as instances and volumes, is invalidated by any write, and by RecordWait.
//   - Forget invalidates everything except the list of pools, which no apply changes.
func Remember(ctx context.Context) context.Context {
	return context.WithValue(ctx, responseCacheKey{}, &responseCache{})
}

// RecordWait invalidates all cached responses except settings. Call it after waiting, because instances may have changed by themselves meanwhile.
func RecordWait(ctx context.Context) { cacheOf(ctx).invalidate(isRuntimeState) }

// Forget invalidates all cached responses except the list of pools. Call it after acquiring a lock, or to see what other applies have written.
func Forget(ctx context.Context) {
	cacheOf(ctx).invalidate(func(read string) bool { return read != apiPath("storage-pools") })
}

// ForgetACL invalidates the cached response for one network ACL.
func ForgetACL(ctx context.Context, name string) {
	cacheOf(ctx).invalidate(func(read string) bool { return read == apiPath("network-acls", name) })
}

// invalidateAfterWrite invalidates the responses that the write k may have changed, in two caches:
//   - The connection has a cache of its own, which all plans share (see Client.Cached). It is cleared completely.
//   - The context's cache loses only the affected responses. A client from Client.Aside skips this step, because it only writes the profiles that store
//     locks, which an apply doesn't cache.
func (c *Client) invalidateAfterWrite(ctx context.Context, k call) {
	c.link.cache.memory.invalidate(everything)
	if !c.aside {
		cacheOf(ctx).invalidate(func(read string) bool { return outdates(k.path, read) })
	}
}

// outdates reports whether a write to the API path written may change the response for the API path read.
func outdates(written, read string) bool {
	if isRuntimeState(read) || read == written {
		return true
	}
	return !isRuntimeState(written) && strings.HasPrefix(written, read+"/") // read is the list that contains the written setting
}

// isRuntimeState reports whether an API path returns anything other than a setting, so that its response can change without a write to that path. The list
// of profiles is runtime state, because it includes the instances that use each profile.
func isRuntimeState(path string) bool {
	kind, name, _ := strings.Cut(strings.TrimPrefix(path, "/1.0/"), "/")
	switch kind {
	case "networks", "network-acls", "projects", "storage-pools":
		return strings.Contains(name, "/") // a path below the object, such as the volumes of a pool
	case "profiles":
		return name == ""
	}
	return true
}

func everything(string) bool { return true }

type responseCacheKey struct{}

// cacheOf returns the context's cache. If there is none, it returns a new, empty cache.
func cacheOf(ctx context.Context) *responseCache {
	if m, found := ctx.Value(responseCacheKey{}).(*responseCache); found {
		return m
	}
	return &responseCache{}
}

// responseCache holds the results of successful reads.
type responseCache struct {
	mu      sync.Mutex
	entries map[string]*cacheEntry // keyed by the request key from sharedRead
}

// cacheEntry is the cached result of one request.
type cacheEntry struct {
	path     string              // the API path, by which the entry is invalidated
	inFlight shared[any]         // merges concurrent requests
	value    atomic.Pointer[any] // nil until a request has succeeded
}

type readFunc func(context.Context) (any, error)

// wrap returns a function that returns the cached result for key, and calls read only if there is none. If the entry is invalidated while read is running,
// that result only goes to the callers that were already waiting for it.
func (m *responseCache) wrap(path, key string, read readFunc) readFunc {
	return func(ctx context.Context) (any, error) {
		r := m.entry(path, key)
		if value := r.value.Load(); value != nil && ctx.Err() == nil {
			return *value, nil
		}

		return r.inFlight.do(ctx, key, func(ctx context.Context) (any, error) {
			if value := r.value.Load(); value != nil {
				return *value, nil // another caller's request has finished since the check above
			}

			value, err := read(ctx)
			if err == nil {
				r.value.Store(&value)
			}
			return value, err
		})
	}
}

// entry returns the entry for a key, and creates it if necessary.
func (m *responseCache) entry(path, key string) *cacheEntry {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entries == nil {
		m.entries = map[string]*cacheEntry{}
	}
	if m.entries[key] == nil {
		m.entries[key] = &cacheEntry{path: path}
	}
	return m.entries[key]
}

func (m *responseCache) invalidate(isOutdated func(path string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.entries, func(_ string, r *cacheEntry) bool { return isOutdated(r.path) })
}
