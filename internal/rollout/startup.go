package rollout

import (
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// event is something that happens once, and for which others can wait.
type event struct {
	context.Context
	happen context.CancelFunc
}

func newEvent() event {
	ctx, happen := context.WithCancel(context.Background())
	return event{ctx, happen}
}

func (e event) happened() bool { return e.Err() != nil }

// startup is how far an App has come in a stage that runs for several Apps at once. Each event implies those before it.
type startup struct {
	begun event // it no longer waits for its upstreams
	tried event // it has passed a check, or has exited
	ready event // each of its instances has passed a check, or the App has left the stage

	upstreams, others []*startup
}

func newStartup() *startup { return &startup{begun: newEvent(), tried: newEvent(), ready: newEvent()} }

func (s *startup) isReady() {
	s.begun.happen()
	s.tried.happen()
	s.ready.happen()
}

// waitFor waits for an event, until a deadline.
func (r *run) waitFor(ctx context.Context, e event, deadline time.Time) {
	if e.happened() {
		return
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(e, stop)()
	_ = r.Clock.Sleep(ctx, deadline.Sub(r.Clock.Now())) // the caller's next step reports a cancellation
}

// awaitUpstreams waits until the upstreams among the earlier Apps have passed their first check. It waits only briefly for a loose one.
func (r *run) awaitUpstreams(ctx context.Context) {
	own, at := r.startup, slices.Index(r.group.runs, r)
	for n, other := range r.group.runs {
		switch named := n < at && slices.Contains(r.want.App.Named(), other.name); {
		case named && slices.Contains(r.want.Start.Loose, other.name):
			<-other.startup.begun.Done()
			own.upstreams = append(own.upstreams, other.startup)
		case named:
			<-other.startup.ready.Done()
		case n != at:
			own.others = append(own.others, other.startup)
		}
	}
	deadline := r.Clock.Now().Add(retry.NeighbourLimit)
	for _, upstream := range own.upstreams {
		r.waitFor(ctx, upstream.tried, deadline)
	}
	own.begun.happen()
}

// awaitNeighbours gives the Apps that are starting a moment. A program may have exited because it could not reach one of them.
func (r *run) awaitNeighbours(ctx context.Context) {
	_ = r.Clock.Sleep(ctx, retry.DowntimeCheckPause) // those that have waited for this App begin now
	deadline := r.Clock.Now().Add(retry.NeighbourLimit)
	for _, other := range r.startup.others {
		if other.begun.happened() {
			r.waitFor(ctx, other.tried, deadline)
		}
	}
}
