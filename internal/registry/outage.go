package registry

import (
	"context"
	"errors"
	"sync"
	"time"
)

// This file tracks which registries are unreachable, so that a plan with many images doesn't wait for the same timeouts and retries for each image.

// errorTTL is how long an error is returned again without a new request.
const errorTTL = 5 * time.Second

// Clock provides the current time, and the waits between the attempts of a request.
type Clock interface {
	Now() time.Time
	Sleep(ctx context.Context, d time.Duration) error
}

// outage describes a series of consecutive reads that failed because a registry was unreachable.
type outage struct {
	reads            int       // the number of failed reads
	err              error     // the error of the last read
	at               time.Time // when the last read ended
	retriesExhausted bool      // at least one of the reads has used up all its retries
}

// isCurrent reports whether the registry has failed repeatedly and so recently that another request is pointless. One failure is not enough, because a
// mirror may just be slow to fetch one image.
func (o outage) isCurrent(now time.Time) bool { return o.reads > 1 && now.Sub(o.at) < errorTTL }

// outages holds the ongoing outage of each registry. It is safe for concurrent use.
type outages struct {
	mu       sync.Mutex
	byRemote map[Remote]outage
}

func (all *outages) get(remote Remote) outage {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byRemote[remote]
}

// record stores the result of a read. Any result other than ErrUnreachable ends the outage.
func (all *outages) record(remote Remote, err error, now time.Time, retriesExhausted bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if !errors.Is(err, ErrUnreachable) {
		delete(all.byRemote, remote)
		return
	}

	before := all.byRemote[remote]
	all.byRemote[remote] = outage{reads: before.reads + 1, err: err, at: now, retriesExhausted: before.retriesExhausted || retriesExhausted}
}

type noRetriesKey struct{}

// withoutRetries returns a context whose requests are not retried if the registry is offline. The flag is in the context because requests pass through
// go-containerregistry before they reach the transport that retries them.
func withoutRetries(ctx context.Context) context.Context {
	return context.WithValue(ctx, noRetriesKey{}, true)
}

func retriesDisabled(ctx context.Context) bool { return ctx.Value(noRetriesKey{}) != nil }
