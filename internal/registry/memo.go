package registry

import (
	"context"
	"errors"
	"sync"
	"time"
)

// memo computes each value once. It keeps an error for errorLife, unless that is the matter of an outage. The zero value is ready for use.
type memo[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]*entry[V]
}

type entry[V any] struct {
	turn  chan struct{} // a lock for which a caller can stop waiting
	done  bool
	value V
	err   error
	at    time.Time // of the result
}

// entry returns the entry of a key. If there is none, it stores fresh.
func (m *memo[K, V]) entry(key K, fresh *entry[V]) *entry[V] {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entries == nil {
		m.entries = map[K]*entry[V]{}
	}
	if m.entries[key] == nil {
		fresh.turn = make(chan struct{}, 1)
		m.entries[key] = fresh
	}
	return m.entries[key]
}

// get returns the result of the first call of compute. If the context of that caller has ended, the next caller computes it again.
func (m *memo[K, V]) get(ctx context.Context, clock Clock, key K, compute func() (V, error)) (V, error) {
	e := m.entry(key, &entry[V]{})
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		var zero V
		return zero, ctx.Err()
	}

	hasExpired := e.err != nil && clock.Now().Sub(e.at) >= errorLife
	if !e.done || hasExpired {
		e.value, e.err = compute()
		e.at = clock.Now()
		e.done = e.err == nil || (ctx.Err() == nil && !errors.Is(explain(e.err), ErrUnreachable))
	}
	return e.value, e.err
}

// offer stores a value, unless a caller has already asked for the key.
func (m *memo[K, V]) offer(key K, value V) { m.entry(key, &entry[V]{done: true, value: value}) }
