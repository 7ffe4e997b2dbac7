package incus

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

const (
	// readTime and changeTime are the timeouts of read and write requests. They exceed the 45 s that a cluster needs to report a lost
	// quorum (Incus 6.0.4). Slower writes run as background operations, or set call.noTimeout.
	readTime   = 90 * time.Second
	changeTime = 2 * time.Minute
	// lingerTime is how long a write request waits for its response after the caller's context has ended.
	lingerTime = 10 * time.Second
)

// noAnswer is the context cause (see context.Cause) of a request that timed out.
type noAnswer time.Duration

// Error implements error.
func (n noAnswer) Error() string { return fmt.Sprintf("no response within %s", time.Duration(n)) }

// Is makes a noAnswer match ErrNoResponse.
func (noAnswer) Is(target error) bool { return target == ErrNoResponse }

// bounded returns a context with the request's timeout. For a write, that context outlives ctx by up to lingerTime, because the
// caller needs the response to decide whether to complete or undo the change.
func bounded(ctx context.Context, k call) (context.Context, context.CancelFunc) {
	switch {
	case k.longPoll:
		return ctx, func() {}
	case k.method == http.MethodGet:
		return context.WithTimeoutCause(ctx, readTime, noAnswer(readTime))
	}
	sent, stop := context.WithoutCancel(ctx), func() {}
	if !k.noTimeout {
		sent, stop = context.WithTimeoutCause(sent, changeTime, noAnswer(changeTime))
	}
	sent, cancel := context.WithCancelCause(sent)
	abandoned := context.AfterFunc(ctx, func() {
		timer := time.NewTimer(lingerTime)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-sent.Done():
		}
		cancel(context.Cause(ctx))
	})
	return sent, func() {
		abandoned()
		cancel(context.Canceled)
		stop()
	}
}
