package rollout

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"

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
	unchecked         atomic.Pointer[string] // the name of an instance whose check proves only that it runs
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
	deadline = r.Clock.Now().Add(r.want.Rollout.MinHealthyTime)
	for _, other := range r.group.runs[:at] {
		if name := other.startup.unchecked.Load(); name != nil && slices.Contains(r.want.App.Named(), other.name) {
			r.awaitListener(ctx, *name, deadline)
		}
	}
	own.begun.happen()
}

func (r *run) notePass(s *health.Subject) {
	if !r.checker.Checked(s) && s.Seen.Running {
		r.startup.unchecked.Store(new(s.Name))
	}
}

// awaitListener waits until an upstream without a check listens on any port, or has stopped. It passes its check before it can serve.
func (r *run) awaitListener(ctx context.Context, instance string, deadline time.Time) {
	for r.Clock.Now().Before(deadline) {
		ports, _ := traffic.ListeningPorts(ctx, r.Incus, instance)
		raw, _, err := r.Incus.GetInstance(ctx, instance)
		if len(ports) > 0 || err != nil || !raw.Running() || r.Clock.Sleep(ctx, retry.CheckPause/2) != nil {
			return
		}
	}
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
