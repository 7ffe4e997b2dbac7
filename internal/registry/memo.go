package registry

import (
	"context"
	"errors"
	"sync"
	"time"
)

// memo is a concurrency-safe cache that computes the value of each key once. An error is cached for errorTTL, except that ErrUnreachable is not cached at
// all, because type outages handles it. The zero value is ready for use.
type memo[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]*entry[V]
}

type entry[V any] struct {
	lock  chan struct{} // a channel instead of a mutex, so that a caller can stop waiting when its context ends
	done  bool          // value and err may be reused
	value V
	err   error
	at    time.Time // when the result was computed
}

// entry returns the entry for a key. If there is none, it stores and returns fresh.
func (m *memo[K, V]) entry(key K, fresh *entry[V]) *entry[V] {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entries == nil {
		m.entries = map[K]*entry[V]{}
	}
	if m.entries[key] == nil {
		fresh.lock = make(chan struct{}, 1)
		m.entries[key] = fresh
	}
	return m.entries[key]
}

// get returns the cached result for a key, or calls compute. Concurrent callers wait for each other. If compute fails after its caller's context has
// ended, the error is not cached, and the next caller tries again.
func (m *memo[K, V]) get(ctx context.Context, clock Clock, key K, compute func() (V, error)) (V, error) {
	e := m.entry(key, &entry[V]{})
	select {
	case e.lock <- struct{}{}:
		defer func() { <-e.lock }()
	case <-ctx.Done():
		var zero V
		return zero, ctx.Err()
	}

	hasExpired := e.err != nil && clock.Now().Sub(e.at) >= errorTTL
	if !e.done || hasExpired {
		e.value, e.err = compute()
		e.at = clock.Now()
		e.done = e.err == nil || (ctx.Err() == nil && !errors.Is(classifyError(e.err), ErrUnreachable))
	}
	return e.value, e.err
}

// setIfAbsent stores a value, unless the key already has an entry.
func (m *memo[K, V]) setIfAbsent(key K, value V) { m.entry(key, &entry[V]{done: true, value: value}) }
