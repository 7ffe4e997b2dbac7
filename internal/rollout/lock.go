package rollout

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// Locks prevents two runs of one process from changing the same App at the same time. Its zero value is ready to use.
type Locks struct {
	mu   sync.Mutex
	held map[string]bool

	upstreams traffic.Process
}

var errBusyHere = errors.New("another resource of this configuration is changing an App with this name")

// take locks an App. It returns an error at once if another run of this process has locked the App.
func (l *Locks) take(name string) (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held[name] {
		return nil, &Failure{
			Kind: lease.ErrHeld, App: name, Doing: "start the rollout",
			Cause:  errBusyHere,
			Now:    []string{"This resource changed nothing."},
			Advice: "Two resources have the same name in one Incus project. Rename or remove one of them.",
		}
	}
	if l.held == nil {
		l.held = map[string]bool{}
	}
	l.held[name] = true
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.held, name)
	}, nil
}

// heldLock is a lock that an engine has.
type heldLock struct {
	term    int64 // see lease.Lease.Term
	deleted bool  // its App no longer exists
}

func (e *Engine) hasLock(name string) bool { return e.held[name] != nil }

// termOf returns the sequence number of a lock; 0 without one.
func (e *Engine) termOf(name string) int64 {
	if !e.hasLock(name) {
		return 0
	}
	return e.held[name].term
}

// lock locks an App against other runs, in this process or elsewhere, unless the engine has that lock. If the lock is lost, the returned engine
// refuses writes and the returned context is cancelled. The caller must call release, passing true if the App no longer exists.
func (e *Engine) lock(ctx context.Context, name string) (locked *Engine, whileLocked context.Context, release func(deleted bool), err error) {
	ctx = WithLogPrefix(ctx, name)
	if e.hasLock(name) {
		return e, ctx, func(deleted bool) { e.held[name].deleted = deleted }, nil
	}
	unlock, err := e.Locks.take(name)
	if err != nil {
		return nil, ctx, nil, err
	}
	own := &heldLock{}
	with := *e
	with.held = map[string]*heldLock{name: own}
	maps.Copy(with.held, e.held)
	if e.Leases == nil {
		return &with, ctx, func(bool) { unlock() }, nil
	}
	id := e.runID()
	e.log(ctx, "take the lock", map[string]any{"run": id})
	held, err := e.Leases.Take(ctx, e.Project(), name, id)
	if err != nil {
		unlock()
		return nil, ctx, nil, notLocked(name, err)
	}
	whileLocked, cancel := context.WithCancelCause(ctx)
	held.Keep(ctx, cancel)
	own.term = held.Term()
	with.RunID = func() string { return id }
	with.checkLock = func(ctx context.Context) error {
		if err := held.Check(ctx); err != nil || e.checkLock == nil {
			return err
		}
		return e.checkLock(ctx)
	}
	with.Incus, with.Look = e.Incus.Guard(with.checkLock), health.Guard(e.Look, held.Check)
	return &with, whileLocked, func(deleted bool) {
		end := held.Release
		if deleted || own.deleted {
			end = held.Forget
		}
		if err := end(ctx); err != nil {
			e.log(ctx, "could not release lock; it will expire", map[string]any{"error": err.Error()})
		}
		cancel(context.Canceled)
		unlock()
	}, nil
}

// lockAll is lock for several Apps. It takes the locks in the order of their names, so that two rollouts can't wait for each other.
func (e *Engine) lockAll(ctx context.Context, names []string) (locked *Engine, whileLocked context.Context, release func(), err error) {
	var releases []func(deleted bool)
	release = func() {
		for _, one := range slices.Backward(releases) {
			one(false)
		}
	}
	locked, whileLocked = e, ctx
	for _, name := range slices.Sorted(slices.Values(names)) {
		var one func(bool)
		if locked, whileLocked, one, err = locked.lock(whileLocked, name); err != nil {
			release()
			return nil, ctx, nil, err
		}
		releases = append(releases, one)
	}
	return locked, WithLogPrefix(whileLocked, strings.Join(names, ", ")), release, nil
}

func notLocked(name string, err error) *Failure {
	f := unchanged(nil, name, "take the lock", err)
	var refused *lease.Error
	if errors.As(err, &refused) {
		f.Kind, f.Cause, f.Advice = refused.Kind, refused.Cause, refused.Advice
	}
	return f
}

// LockStatus returns the holder of an App's lock, or nil if the App is not locked.
func (e *Engine) LockStatus(ctx context.Context, name string) (*lease.Status, error) {
	if e.Leases == nil {
		return nil, nil
	}
	return e.Leases.Status(ctx, e.Project(), name)
}

// lostLock returns lease.ErrLost if this run has lost its lock. It returns nil if the check itself fails.
func (s *scope) lostLock(ctx context.Context) error {
	if s.engine.checkLock == nil {
		return nil
	}
	if err := s.engine.checkLock(ctx); errors.Is(err, lease.ErrLost) {
		return err
	}
	return nil
}

// lost records in the given Failure that this run no longer holds the lock. The run must not roll back, because another run may be changing the App.
func (r *run) lost(failure *Failure, cause error) error {
	failure.Kind = errors.Join(lease.ErrLost, cause)
	failure.Now = append(failure.Now, "This apply no longer has the lock, so it stopped without a rollback. The apply that now has the lock continues or undoes the changes.")
	failure.Advice = "Wait until the other apply ends, then run `terraform plan` again."
	if r.want.Prior.New {
		failure.Now = append(failure.Now, "The App was not saved to state, so that the next apply does not destroy it as a tainted resource.")
		failure.Advice = "Wait until the other apply ends. If it has created the App, import the App. Otherwise apply again."
	}
	return failure
}

// LockApp locks one App. See LockGroup for the results.
func (e *Engine) LockApp(ctx context.Context, name string) (*Engine, context.Context, func(), error) {
	return e.lockAll(ctx, []string{name})
}

// LockOwner locks what a group of Apps has in common: a network, volumes, and all that is temporary. See LockGroup for the results.
func (e *Engine) LockOwner(ctx context.Context, name string) (*Engine, context.Context, func(), error) {
	locked, ctx, release, err := e.lock(ctx, lease.OfOwner(name))
	if f := (*Failure)(nil); errors.As(err, &f) {
		f.App = name
	}
	return locked, WithLogPrefix(ctx, name), func() { release(true) }, adviseRetry(ctx, err)
}

// LockStack is LockOwner for a stack. That lock also covers its services, because each release takes it before it touches one of them.
func (e *Engine) LockStack(ctx context.Context, name string, services []string) (*Engine, context.Context, func(), error) {
	locked, ctx, release, err := e.LockOwner(ctx, name)
	if err != nil {
		return nil, ctx, nil, err
	}

	inProcess := *locked // an App of this configuration may have the name of a service
	inProcess.Leases = nil
	with, ctx, releaseServices, err := inProcess.lockAll(ctx, services)
	if err != nil {
		release()
		return nil, ctx, nil, err
	}
	with.Leases = e.Leases
	for _, service := range services {
		with.held[service].term = with.termOf(lease.OfOwner(name))
	}

	return with, ctx, func() {
		releaseServices()
		release()
	}, nil
}
