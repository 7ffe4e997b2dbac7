package schedule

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Needs holds the facts about an App that decide its turn.
type Needs struct {
	Name      string
	Upstreams []string
	Former    []string      // the upstreams of the instance that stops
	Loose     []string      // see plan.Startup
	Patience  time.Duration // for an upstream without a check to listen

	Clock retry.Clock
	// Listens reports whether an instance listens on any port, or never will.
	Listens func(ctx context.Context, instance string) bool
}

// App is an App of a group, with how far it has come in the present stage.
type App struct {
	Needs
	*progress
}

// NewApp returns an App that has not begun.
func NewApp(needs Needs) *App { return &App{needs, newProgress()} }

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

// progress is how far an App has come in a stage that runs for several Apps at once. Each event implies those before it.
type progress struct {
	begun event // it no longer waits for its upstreams
	tried event // it has passed a check, or has exited
	ready event // each of its instances has passed a check, or the App has left the stage

	loose, others []*progress
	unchecked     atomic.Pointer[string] // see RecordUnchecked
}

func newProgress() *progress {
	return &progress{begun: newEvent(), tried: newEvent(), ready: newEvent()}
}

// RecordReady lets the Apps go on that wait for this one.
func (a *App) RecordReady() {
	a.begun.happen()
	a.tried.happen()
	a.ready.happen()
}

// RecordExit records that the App's program has exited before it was healthy.
func (a *App) RecordExit() { a.tried.happen() }

// RecordUnchecked records an instance whose check has proved only that it runs.
func (a *App) RecordUnchecked(instance string) { a.unchecked.Store(&instance) }

// IsEarly reports whether a loose upstream is not ready yet.
func (a *App) IsEarly() bool {
	return slices.ContainsFunc(a.loose, func(upstream *progress) bool { return !upstream.ready.happened() })
}

// AwaitLoose waits until the loose upstreams are ready.
func (a *App) AwaitLoose(ctx context.Context, deadline time.Time) {
	for _, upstream := range a.loose {
		a.waitFor(ctx, upstream.ready, deadline)
	}
}

// AwaitNeighbours gives the Apps that are starting a moment. A program may have exited because it could not reach one of them.
func (a *App) AwaitNeighbours(ctx context.Context) {
	_ = a.Clock.Sleep(ctx, retry.DowntimeCheckInterval) // those that have waited for this App begin now
	deadline := a.Clock.Now().Add(retry.NeighbourTimeout)
	for _, other := range a.others {
		if other.begun.happened() {
			a.waitFor(ctx, other.tried, deadline)
		}
	}
}

// waitFor waits for an event, until a deadline.
func (a *App) waitFor(ctx context.Context, e event, deadline time.Time) {
	if e.happened() {
		return
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(e, stop)()
	_ = a.Clock.Sleep(ctx, deadline.Sub(a.Clock.Now())) // the caller's next step reports a cancellation
}

// awaitUpstreams waits until the upstreams among the earlier Apps have passed their first check. It waits only briefly for a loose one.
func (a *App) awaitUpstreams(ctx context.Context, group []*App) {
	at := slices.Index(group, a)
	for n, other := range group {
		switch named := n < at && slices.Contains(a.Upstreams, other.Name); {
		case named && slices.Contains(a.Loose, other.Name):
			<-other.begun.Done()
			a.loose = append(a.loose, other.progress)
		case named:
			<-other.ready.Done()
		case n != at:
			a.others = append(a.others, other.progress)
		}
	}
	deadline := a.Clock.Now().Add(retry.NeighbourTimeout)
	for _, upstream := range a.loose {
		a.waitFor(ctx, upstream.tried, deadline)
	}
	deadline = a.Clock.Now().Add(a.Patience)
	for _, other := range group[:at] {
		if name := other.unchecked.Load(); name != nil && slices.Contains(a.Upstreams, other.Name) {
			a.awaitListener(ctx, *name, deadline)
		}
	}
	a.begun.happen()
}

// awaitListener waits for an upstream without a check, which passes its gate before it can serve.
func (a *App) awaitListener(ctx context.Context, instance string, deadline time.Time) {
	for a.Clock.Now().Before(deadline) {
		if a.Listens(ctx, instance) || a.Clock.Sleep(ctx, retry.CheckInterval/2) != nil {
			return
		}
	}
}

func (a *App) awaitDependents(later []*App) {
	for _, other := range later {
		if slices.Contains(other.Upstreams, a.Name) || slices.Contains(other.Former, a.Name) {
			<-other.ready.Done()
		}
	}
}
