package registry

import (
	"context"
	"errors"
	"sync"
	"time"
)

// errorLife is how long an error is repeated without a new request. Each of many images would otherwise wait for a silent registry.
const errorLife = 5 * time.Second

// Clock tells the time, and waits between the attempts of a request.
type Clock interface {
	Now() time.Time
	Sleep(ctx context.Context, d time.Duration) error
}

// outage describes the reads in a row for which a registry was not reachable.
type outage struct {
	reads     int
	err       error     // of the last read
	at        time.Time // when that has ended
	hasWaited bool      // one of the reads has used up all its attempts
}

// isCurrent reports whether another request is of no use. One failure is not enough, because a mirror may be slow to fetch one image.
func (o outage) isCurrent(now time.Time) bool { return o.reads > 1 && now.Sub(o.at) < errorLife }

type outages struct {
	mu sync.Mutex
	of map[Remote]outage
}

func (all *outages) get(remote Remote) outage {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.of[remote]
}

// note records the result of a read. Any answer ends an outage.
func (all *outages) note(remote Remote, err error, now time.Time, hasWaited bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if !errors.Is(err, ErrUnreachable) {
		delete(all.of, remote)
		return
	}

	before := all.of[remote]
	all.of[remote] = outage{reads: before.reads + 1, err: err, at: now, hasWaited: before.hasWaited || hasWaited}
}

type hasteKey struct{}

// inHaste returns a context whose requests are not repeated if the registry is offline. They pass through go-containerregistry.
func inHaste(ctx context.Context) context.Context { return context.WithValue(ctx, hasteKey{}, true) }

func isInHaste(ctx context.Context) bool { return ctx.Value(hasteKey{}) != nil }
