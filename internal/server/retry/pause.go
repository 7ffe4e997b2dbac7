package retry

import (
	"context"
	"sync"
	"time"
)

// pausable is a timeout whose clock stands still while any work has paused it.
type pausable struct {
	mu     sync.Mutex
	timer  *time.Timer
	end    time.Time
	since  time.Time // when the clock stopped
	pauses int
}

type pausableKey struct{}

// WithPausableTimeout is like context.WithTimeoutCause, but see PauseTimeout. Only the cause of the context tells that it has timed out.
func WithPausableTimeout(ctx context.Context, limit time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	p := &pausable{end: time.Now().Add(limit), timer: time.AfterFunc(limit, func() { cancel(cause) })}
	return context.WithValue(ctx, pausableKey{}, p), func() {
		p.timer.Stop()
		cancel(context.Canceled)
	}
}

// PauseTimeout stops the clock of WithPausableTimeout until resume is called, but at most for DownloadTimeout. It doesn't affect other timeouts.
func PauseTimeout(ctx context.Context) (resume func()) {
	p, ok := ctx.Value(pausableKey{}).(*pausable)
	if !ok {
		return func() {}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses++
	if p.pauses == 1 {
		p.since = time.Now()
		p.timer.Reset(time.Until(p.end) + DownloadTimeout)
	}
	return p.resume
}

func (p *pausable) resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses--
	if p.pauses == 0 {
		p.end = p.end.Add(min(time.Since(p.since), DownloadTimeout))
		p.timer.Reset(time.Until(p.end))
	}
}
