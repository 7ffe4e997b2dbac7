package schedule

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file lets the Apps of a concurrent stage wait for each other. Each App signals its progress through one-time events, on which the Apps that
// depend on it block.
//
// An App's upstreams are the Apps that it depends on. A "loose" upstream is one that may itself become healthy only once the dependent App runs. Waiting
// until it is ready could deadlock, so the dependent App waits for it only briefly.

// Needs describes the dependencies of an App, which determine when it may proceed.
type Needs struct {
	Name          string
	Upstreams     []string
	OldUpstreams  []string      // the upstreams of the old instance, which is being stopped
	Loose         []string      // those of Upstreams that are loose
	ListenTimeout time.Duration // how long to wait for an upstream without a health check to listen on a port

	Clock retry.Clock
	// Listens reports whether there is no need to wait for an instance any longer: it listens on some port, or it never will.
	Listens func(ctx context.Context, instance string) bool
}

// App is one App of a group, together with its progress in the current stage.
type App struct {
	Needs
	*progress
}

// NewApp returns an App that has made no progress yet.
func NewApp(needs Needs) *App { return &App{needs, newProgress()} }

// event is a one-time signal that other goroutines can wait for. Its context is cancelled when the event fires.
type event struct {
	context.Context
	fire context.CancelFunc
}

func newEvent() event {
	ctx, fire := context.WithCancel(context.Background())
	return event{ctx, fire}
}

func (e event) hasFired() bool { return e.Err() != nil }

// progress records how far an App has come in a concurrent stage. The events fire in the order of the fields.
type progress struct {
	begun          event // the App has finished waiting for its upstreams
	passedOrExited event // the App has passed a health check, or its program has exited
	ready          event // all of the App's instances have passed a health check, or the App has finished the stage

	looseUpstreams    []*progress
	neighbours        []*progress            // the Apps of the group that this App doesn't wait for before it starts
	uncheckedInstance atomic.Pointer[string] // name of an instance that counts as healthy without a real health check, if any
}

func newProgress() *progress {
	return &progress{begun: newEvent(), passedOrExited: newEvent(), ready: newEvent()}
}

// RecordReady unblocks the Apps that are waiting for this App.
func (a *App) RecordReady() {
	a.begun.fire()
	a.passedOrExited.fire()
	a.ready.fire()
}

// RecordExit records that the App's program has exited before it was healthy.
func (a *App) RecordExit() { a.passedOrExited.fire() }

// RecordUnchecked records that an instance has no health check, and counts as healthy only because it keeps running. Dependent Apps then wait for
// it to listen on a port.
func (a *App) RecordUnchecked(instance string) { a.uncheckedInstance.Store(&instance) }

// HasUnreadyLoose reports whether a loose upstream is not ready yet.
func (a *App) HasUnreadyLoose() bool {
	return slices.ContainsFunc(a.looseUpstreams, func(upstream *progress) bool { return !upstream.ready.hasFired() })
}

// AwaitLoose waits until the loose upstreams are ready, or until the deadline.
func (a *App) AwaitLoose(ctx context.Context, deadline time.Time) {
	for _, upstream := range a.looseUpstreams {
		a.waitFor(ctx, upstream.ready, deadline)
	}
}

// AwaitNeighbours waits briefly for the other Apps that are starting. It is called before a restart, because the program may have exited when it could
// not reach one of them.
func (a *App) AwaitNeighbours(ctx context.Context) {
	_ = a.Clock.Sleep(ctx, retry.DowntimeCheckInterval) // give the Apps that were waiting for this App time to begin
	deadline := a.Clock.Now().Add(retry.NeighbourTimeout)
	for _, other := range a.neighbours {
		if other.begun.hasFired() {
			a.waitFor(ctx, other.passedOrExited, deadline)
		}
	}
}

// waitFor waits until the event fires, the deadline passes, or ctx is cancelled.
func (a *App) waitFor(ctx context.Context, e event, deadline time.Time) {
	if e.hasFired() {
		return
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	stopWatching := context.AfterFunc(e, stop) // the event ends the sleep early
	defer stopWatching()
	_ = a.Clock.Sleep(ctx, deadline.Sub(a.Clock.Now())) // the caller's next step reports a cancellation
}

// awaitUpstreams waits until the App's upstreams have passed their first health check, but only briefly for loose upstreams. It considers only the
// upstreams that precede the App in group.
func (a *App) awaitUpstreams(ctx context.Context, group []*App) {
	ownIndex := slices.Index(group, a)
	for n, other := range group {
		switch isUpstream := n < ownIndex && slices.Contains(a.Upstreams, other.Name); {
		case isUpstream && slices.Contains(a.Loose, other.Name):
			<-other.begun.Done()
			a.looseUpstreams = append(a.looseUpstreams, other.progress)
		case isUpstream:
			<-other.ready.Done()
		case n != ownIndex:
			a.neighbours = append(a.neighbours, other.progress)
		}
	}

	// Give the loose upstreams a moment to pass a health check or to exit.
	deadline := a.Clock.Now().Add(retry.NeighbourTimeout)
	for _, upstream := range a.looseUpstreams {
		a.waitFor(ctx, upstream.passedOrExited, deadline)
	}

	// An upstream without a health check counts as ready as soon as it runs, so also wait until it listens.
	deadline = a.Clock.Now().Add(a.ListenTimeout)
	for _, other := range group[:ownIndex] {
		if name := other.uncheckedInstance.Load(); name != nil && slices.Contains(a.Upstreams, other.Name) {
			a.awaitListener(ctx, *name, deadline)
		}
	}
	a.begun.fire()
}

// awaitListener waits until an upstream's instance listens on a port. An instance without a health check counts as healthy before it can serve.
func (a *App) awaitListener(ctx context.Context, instance string, deadline time.Time) {
	for a.Clock.Now().Before(deadline) {
		if a.Listens(ctx, instance) || a.Clock.Sleep(ctx, retry.CheckInterval/2) != nil {
			return
		}
	}
}

// awaitDependents is for stages that run in reverse order, such as stopping. It waits until the Apps that depend on this App, in their new or their old
// configuration, have finished the stage. later holds the Apps that follow this App in the group.
func (a *App) awaitDependents(later []*App) {
	for _, other := range later {
		if slices.Contains(other.Upstreams, a.Name) || slices.Contains(other.OldUpstreams, a.Name) {
			<-other.ready.Done()
		}
	}
}
