package incus

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
)

// shared lets concurrent callers with the same key share the result of one function call, like package singleflight.
type shared[T any] struct {
	fresh bool // never join a call that is already running, since it may miss the caller's latest writes

	mu     sync.Mutex
	newest map[string]*sharedCall[T]
}

type sharedCall[T any] struct {
	callers int
	begun   bool
	cancel  context.CancelFunc
	done    chan struct{}
	value   T
	err     error
}

// do joins the newest call for a key, or starts one, and returns its result or ctx.Err(). The call is cancelled once no caller is
// waiting for it.
func (s *shared[T]) do(ctx context.Context, key string, call func(context.Context) (T, error)) (T, error) {
	s.mu.Lock()
	c := s.newest[key]
	if c == nil || c.begun && s.fresh {
		c = s.start(ctx, key, c, call)
	}
	c.callers++
	s.mu.Unlock()

	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if c.callers--; c.callers == 0 {
			c.cancel()
			s.forget(key, c)
		}
	}()
	select {
	case <-c.done:
		return c.value, c.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// start creates a call that other callers can join. It runs after the previous call, if any, has finished. s.mu must be held.
func (s *shared[T]) start(ctx context.Context, key string, before *sharedCall[T], call func(context.Context) (T, error)) *sharedCall[T] {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c := &sharedCall[T]{cancel: cancel, done: make(chan struct{})}
	if s.newest == nil {
		s.newest = map[string]*sharedCall[T]{}
	}
	s.newest[key] = c
	go func() {
		defer close(c.done)
		if before != nil {
			select {
			case <-before.done:
			case <-ctx.Done():
			}
		}
		s.mu.Lock()
		c.begun = true
		s.mu.Unlock()
		c.value, c.err = call(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forget(key, c)
	}()
	return c
}

// forget removes a call, so that no more callers join it. s.mu must be locked.
func (s *shared[T]) forget(key string, c *sharedCall[T]) {
	if s.newest[key] == c {
		delete(s.newest, key)
	}
}

// sharedRead merges concurrent identical requests into one. The result reflects all changes made before sharedRead was called,
// unless the client is from Client.Cached or the context from Remember.
func sharedRead[T any](ctx context.Context, c *Client, k call, read func(context.Context) (T, error)) (T, error) {
	k.method = http.MethodGet
	var result T
	key := fmt.Sprintf("%s %T aside=%t cached=%t", c.location(k), result, c.aside, c.now != nil)

	ask := func(ctx context.Context) (any, error) {
		return c.link.reads.do(ctx, key, func(ctx context.Context) (any, error) { return hedged(ctx, c, read) })
	}
	if c.now != nil {
		defer c.link.cache.use(c.now)()
		if ctx.Value(uncachedKey{}) != nil {
			c.link.cache.memory.invalidate(func(path string) bool { return path == k.path })
		}
		ask = c.link.cache.memory.wrap(k.path, key, ask)
	}
	if !c.aside {
		ask = cacheOf(ctx).wrap(k.path, key, ask)
	}

	got, err := ask(ctx)
	if err != nil && ctx.Err() != nil {
		return result, lost(ctx, k, c.location(k), ctx.Err())
	}
	result, _ = got.(T)
	return result, err
}

// sharedList reads a list with sharedRead, and decodes it only once. Callers may reorder the list but must not modify the maps and slices in
// its elements.
func sharedList[T any](ctx context.Context, c *Client, k call) ([]T, error) {
	all, err := sharedRead(ctx, c, k, func(ctx context.Context) ([]T, error) {
		var all []T
		_, err := c.get(ctx, k, &all)
		return all, err
	})
	return slices.Clone(all), err
}
