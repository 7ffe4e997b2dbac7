package page

import (
	"context"
	"slices"
	"sync"
	"time"
)

// This file probes all pages of an instance. A request can trigger a database migration in the application, so the pages are requested one at a time,
// and no further request is sent while the service may still be working on an earlier one.

// ProbeAll requests the known pages, each with the given timeout, and returns them with their new responses. A page that is skipped keeps its
// previous response. A page is left out if the instance was unreachable.
func ProbeAll(ctx context.Context, dial Dial, known Pages, timeout time.Duration) Pages {
	v := &BackgroundProbe{pages: slices.Clone(known)}
	v.run(ctx, dial, timeout)
	return v.results()
}

// BackgroundProbe runs ProbeAll in a goroutine, so that a slow request can stay pending while the caller does other work.
type BackgroundProbe struct {
	done chan struct{}

	mu    sync.Mutex // protects pages
	pages Pages
}

// StartProbe starts a BackgroundProbe, which runs until it has finished or ctx is canceled.
func StartProbe(ctx context.Context, dial Dial, known Pages, timeout time.Duration) *BackgroundProbe {
	v := &BackgroundProbe{done: make(chan struct{}), pages: slices.Clone(known)}
	go func() {
		defer close(v.done)
		v.run(ctx, dial, timeout)
	}()
	return v
}

// Wait waits until the probe has finished, but no longer than timeout, and returns the pages as they are at that time. If the probe is still running,
// isOver is false, and the page whose request is pending has no response.
func (v *BackgroundProbe) Wait(ctx context.Context, timeout time.Duration) (all Pages, isOver bool) {
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	select {
	case <-v.done:
	case <-ctx.Done():
	}

	select {
	case <-v.done:
		return v.results(), true
	default:
		return v.results(), false
	}
}

func (v *BackgroundProbe) run(ctx context.Context, dial Dial, timeout time.Duration) {
	requestPending := false
	for _, n := range v.pages.probeOrder() {
		p := v.pages[n]
		if requestPending {
			p.isUnfinished = true
			v.set(n, p)
			continue
		}

		// While the request is pending, Wait reports the page as timed out.
		v.set(n, p.withoutResponse(context.DeadlineExceeded))
		p = p.probe(ctx, dial, timeout)
		v.set(n, p)
		requestPending = p.IsPending()
	}
}

// probeOrder returns the indexes of the pages to probe. Pages that didn't respond last time come last, because they could block the others.
func (all Pages) probeOrder() []int {
	var first, last []int
	for n, p := range all {
		switch {
		case p.Protocol == NotHTTP: // not a web port
		case p.Protocol != "" && p.Status == 0: // probed before, without a response
			last = append(last, n)
		default:
			first = append(first, n)
		}
	}
	return append(first, last...)
}

func (v *BackgroundProbe) set(n int, p Page) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.pages[n] = p
}

// results returns a copy of the pages, without those that Page.probe has cleared because the instance was unreachable.
func (v *BackgroundProbe) results() Pages {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(v.pages), func(p Page) bool { return p.Port == 0 })
}
