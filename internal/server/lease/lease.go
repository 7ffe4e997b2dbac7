package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

const (
	// DefaultDuration is how long a lock lasts without being renewed. It is a trade-off: renewals are slow while a cluster member is down, but the
	// App stays locked this long if Terraform crashes.
	DefaultDuration = time.Minute
	// margin makes the holder treat its lock as expired a little early, because the server reports time only in whole seconds.
	margin       = 3 * time.Second
	releaseLimit = 20 * time.Second
)

// Lease is a lock that a run holds on an App. It is renewed until it is released.
type Lease struct {
	chain    chain
	clock    retry.Clock
	duration time.Duration
	holder   string
	number   int64
	awaited  bool

	watch watch // used by Take to see whether the previous holder is still renewing

	renewing chan struct{} // semaphore that allows one renewal at a time

	mu       sync.Mutex
	until    time.Time     // local time until which no other run can take the lock
	ahead    time.Duration // server's clock minus local clock
	acquired time.Time     // by the server's clock
	lost     error

	stop context.CancelFunc
	done chan struct{}
}

// Term returns the number of the lock's term. Each run that takes the App's lock gets a higher number.
func (l *Lease) Term() int64 { return l.number }

// Check returns nil if this run has the lock, and ErrLost if another run has it. If the latest renewal was too long ago, Check renews the
// lock first. If that fails because the server doesn't answer, a later call may still succeed.
func (l *Lease) Check(ctx context.Context) error {
	if sure, lost := l.sure(); sure || lost != nil {
		return lost
	}
	select {
	case <-l.renewing:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { l.renewing <- struct{}{} }()
	if sure, lost := l.sure(); sure || lost != nil {
		return lost
	}
	err := l.renew(ctx)
	if err != nil && !errors.Is(err, ErrLost) {
		return fmt.Errorf("the lock has expired and could not be renewed yet: %w", err)
	}
	return err
}

// sure reports whether this run certainly has the lock, by the local clock. If another run has taken the lock, it returns ErrLost.
func (l *Lease) sure() (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost == nil && before(l.clock.Now(), l.until), l.lost
}

// before reports whether now < moment on both the monotonic and the wall clock. Neither is enough alone: the monotonic clock stops
// while Linux is suspended, and the wall clock can be changed.
func before(now, moment time.Time) bool {
	return now.Before(moment) && now.Round(0).Before(moment.Round(0))
}

// term returns the lease's term with the given expiry, in server time.
func (l *Lease) term(expires time.Time) term {
	return term{Number: l.number, Holder: l.holder, Acquired: l.acquired, Expires: expires, Awaited: l.awaited}
}

// renew extends the term, then checks that no other run has taken the lock. A competing run also writes first and checks afterwards, so at
// least one run notices the other. The caller must hold l.renewing.
func (l *Lease) renew(ctx context.Context) error {
	began := l.clock.Now()
	l.mu.Lock()
	own := l.term(began.Add(l.ahead).Add(l.duration))
	l.mu.Unlock()
	var taken *takenError
	switch err := l.chain.write(ctx, own); {
	case errors.As(err, &taken):
		return l.lose(taken.Error())
	case errors.Is(err, incus.ErrNotFound):
		return l.lose("the Incus profile that stores the lock is gone: another run has taken the lock, or the profile was deleted by hand")
	case err != nil:
		return err
	}
	all, now, err := l.chain.read(ctx)
	if err != nil {
		return err
	}
	if last := all.last(); !last.same(own) {
		return l.lose((&takenError{last}).Error())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.until, l.ahead = began.Add(l.duration-margin), now.Sub(l.clock.Now())
	return nil
}

func (l *Lease) lose(why string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = fmt.Errorf("%w: %s", ErrLost, why)
	return l.lost
}

// Keep renews the lock in the background until it is released. It calls lost if another run takes the lock, but not if a renewal merely fails.
func (l *Lease) Keep(ctx context.Context, lost func(error)) {
	ctx, l.stop = context.WithCancel(context.WithoutCancel(ctx))
	go l.keep(ctx, lost)
}

func (l *Lease) keep(ctx context.Context, lost func(error)) {
	defer close(l.done)
	for l.clock.Sleep(ctx, l.duration/3) == nil {
		<-l.renewing
		attempt, stop := context.WithTimeout(ctx, l.duration/3)
		err := l.renew(attempt)
		stop()
		l.renewing <- struct{}{}
		if errors.Is(err, ErrLost) {
			lost(err)
			return
		}
	}
}

// Release releases the lock, so that the next run needn't wait until it expires. The term's profile stays, because the next run
// derives the number of its own term from it.
func (l *Lease) Release(ctx context.Context) error {
	l.end()
	if _, lost := l.sure(); lost != nil {
		return nil
	}
	ctx, stop := retry.Detached(ctx, releaseLimit)
	defer stop()
	l.mu.Lock()
	own := l.term(l.clock.Now().Add(l.ahead))
	l.mu.Unlock()
	own.Released = true
	var taken *takenError
	if err := l.chain.write(ctx, own); !errors.As(err, &taken) {
		return err
	}
	return nil
}

// Forget releases the lock and deletes the profiles that store it. Call it after deleting the App.
func (l *Lease) Forget(ctx context.Context) error {
	l.end()
	if _, lost := l.sure(); lost != nil {
		return nil
	}
	ctx, stop := retry.Detached(ctx, releaseLimit)
	defer stop()
	return l.chain.remove(ctx, l.term(time.Time{}), l.number+1)
}

// end stops the renewals.
func (l *Lease) end() {
	if l.stop != nil {
		l.stop()
		<-l.done
	}
}
