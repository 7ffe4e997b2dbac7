package retry

import (
	"context"
	"sync"
	"time"
)

// pausableTimeout is a timeout that stops counting while at least one caller has paused it.
type pausableTimeout struct {
	mu       sync.Mutex
	timer    *time.Timer
	deadline time.Time // the deadline, not counting the current pause
	pausedAt time.Time // the start of the current pause
	pauses   int       // the number of callers that have not resumed yet
}

type pausableKey struct{}

// WithPausableTimeout is like context.WithTimeoutCause, except that PauseTimeout can pause the timeout. When the timeout expires, the context's error
// is context.Canceled, so use context.Cause to recognize a timeout.
func WithPausableTimeout(ctx context.Context, limit time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	p := &pausableTimeout{deadline: time.Now().Add(limit), timer: time.AfterFunc(limit, func() { cancel(cause) })}
	return context.WithValue(ctx, pausableKey{}, p), func() {
		p.timer.Stop()
		cancel(context.Canceled)
	}
}

// PauseTimeout pauses the timeout that WithPausableTimeout has set on ctx until resume is called, so that the time for a download doesn't count. A
// pause lasts at most DownloadTimeout. It has no effect on other timeouts. Pauses may overlap.
func PauseTimeout(ctx context.Context) (resume func()) {
	p, ok := ctx.Value(pausableKey{}).(*pausableTimeout)
	if !ok {
		return func() {}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses++
	if p.pauses == 1 {
		p.pausedAt = time.Now()
		p.timer.Reset(time.Until(p.deadline) + DownloadTimeout)
	}
	return p.resume
}

func (p *pausableTimeout) resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses--
	if p.pauses == 0 {
		p.deadline = p.deadline.Add(min(time.Since(p.pausedAt), DownloadTimeout))
		p.timer.Reset(time.Until(p.deadline))
	}
}
