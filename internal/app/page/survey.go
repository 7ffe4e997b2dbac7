package page

import (
	"context"
	"slices"
	"sync"
	"time"
)

// A request may start a migration. So pages are asked one after the other, and none follows a request that the service may still work on.

// ProbeAll returns the pages with their answers. A page that it doesn't get to keeps the answer that it had.
func ProbeAll(ctx context.Context, dial Dial, known Pages, limit time.Duration) Pages {
	v := &BackgroundProbe{pages: slices.Clone(known)}
	v.askAll(ctx, dial, limit)
	return v.answers()
}

// BackgroundProbe is a ProbeAll in the background. Its request stays open while the caller does other things.
type BackgroundProbe struct {
	done chan struct{}

	guard sync.Mutex
	pages Pages
}

// StartProbe starts a BackgroundProbe. It ends with ctx at the latest.
func StartProbe(ctx context.Context, dial Dial, known Pages, limit time.Duration) *BackgroundProbe {
	v := &BackgroundProbe{done: make(chan struct{}), pages: slices.Clone(known)}
	go func() {
		defer close(v.done)
		v.askAll(ctx, dial, limit)
	}()
	return v
}

// Wait returns the answers when the visit is over, or after patience. The page that is being asked then has none.
func (v *BackgroundProbe) Wait(ctx context.Context, patience time.Duration) (all Pages, isOver bool) {
	ctx, stop := context.WithTimeout(ctx, patience)
	defer stop()
	select {
	case <-v.done:
	case <-ctx.Done():
	}

	select {
	case <-v.done:
		return v.answers(), true
	default:
		return v.answers(), false
	}
}

func (v *BackgroundProbe) askAll(ctx context.Context, dial Dial, limit time.Duration) {
	isBusy := false
	for _, n := range v.pages.order() {
		p := v.pages[n]
		if isBusy {
			p.isLate = true
			v.set(n, p)
			continue
		}

		v.set(n, p.withoutAnswer(context.DeadlineExceeded))
		p = p.survey(ctx, dial, limit)
		v.set(n, p)
		isBusy = p.IsOpen()
	}
}

// order returns the indexes of the pages to ask. Those that have not answered the last time come last, because they may hold up the others.
func (all Pages) order() []int {
	var first, last []int
	for n, p := range all {
		switch {
		case p.Protocol == Other:
		case p.Protocol != "" && p.Status == 0:
			last = append(last, n)
		default:
			first = append(first, n)
		}
	}
	return append(first, last...)
}

func (v *BackgroundProbe) set(n int, p Page) {
	v.guard.Lock()
	defer v.guard.Unlock()
	v.pages[n] = p
}

func (v *BackgroundProbe) answers() Pages {
	v.guard.Lock()
	defer v.guard.Unlock()
	return slices.DeleteFunc(slices.Clone(v.pages), func(p Page) bool { return p.Port == 0 })
}
