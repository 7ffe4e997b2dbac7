package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DefaultProject is the project that holds the locks, unless another one is set.
const DefaultProject = "homelab-ops-meta"

// Leases takes the locks of Apps.
type Leases struct {
	// Profiles returns a client for the profiles in a project; see ProfilesOf.
	Profiles func(project string) Profiles
	// CreateProject creates the project that holds the locks, if it is missing.
	CreateProject func(ctx context.Context, project incus.Project) error
	// Project is the name of the project that holds the locks; empty for DefaultProject. All configurations that change the same Apps must
	// use the same project.
	Project string
	// Duration is how long a lock lasts without being renewed; 0 for DefaultDuration.
	Duration time.Duration
	// Wait is how long to wait for a lock that another run has; 0 fails at once.
	Wait time.Duration
	// Holder identifies who is running this process. Other runs show it in their error if they find the App locked.
	Holder string
	// Awaited makes other runs wait for the locks of this process, whatever their Wait. It is for backups and tasks, which soon release them.
	Awaited bool
	// Clock is the local clock; nil for the system's. A fake clock must advance by itself, not only in Sleep.
	Clock retry.Clock
}

// held is the lock holder's term, with the server time at which it was read.
type held struct {
	term
	now time.Time
}

// Take takes the lock of an App for a run. If another run has the lock, Take waits for up to l.Wait, then returns an
// *Error that names the holder.
func (l *Leases) Take(ctx context.Context, project, name, run string) (*Lease, error) {
	clock := l.clock()
	lease := &Lease{clock: clock, duration: cmp.Or(l.Duration, DefaultDuration), holder: l.Holder + ", run " + run, renewing: make(chan struct{}, 1), done: make(chan struct{})}
	lease.renewing <- struct{}{}
	lease.awaited = l.Awaited
	first, err := l.open(ctx, lease, project, name)
	if err != nil {
		return nil, l.refused(chain{}, held{}, err)
	}
	end := clock.Now().Add(l.Wait)
	for current, err := l.takeAfter(ctx, lease, first); err != nil; current, err = l.try(ctx, lease) {
		pause := min(retry.RetryDelay, end.Sub(clock.Now()))
		switch {
		case errors.Is(err, errWatched):
			pause = retry.RetryDelay // keep watching the expired term, even beyond l.Wait
		case errors.Is(err, ErrHeld) && current.Awaited:
			pause = retry.BusyDelay
		case !errors.Is(err, ErrHeld) || pause <= 0:
			return nil, l.refused(lease.chain, current, err)
		}
		if cancel := clock.Sleep(ctx, pause); cancel != nil {
			return nil, l.refused(lease.chain, current, cancel)
		}
	}
	incus.Forget(ctx)
	return lease, nil
}

func (l *Leases) chain(home, project, name string) chain {
	return chain{profiles: l.Profiles(home), prefix: profilePrefix(project, name)}
}

func (l *Leases) clock() retry.Clock {
	if l.Clock == nil {
		return retry.SystemClock{}
	}
	return l.Clock
}

// try makes one attempt to take the lock. It returns ErrHeld if another run has the lock, and errWatched if another run may have it.
func (l *Leases) try(ctx context.Context, lease *Lease) (held, error) {
	last, err := lease.readLast(ctx)
	if err != nil {
		return held{}, fmt.Errorf("could not read the lock: %w", err)
	}
	return l.takeAfter(ctx, lease, last)
}

// reading is the result of reading a lock's latest term. began is the local time at the start of the request.
type reading struct {
	held
	began time.Time
}

func (l *Lease) readLast(ctx context.Context) (reading, error) {
	began := l.clock.Now()
	all, now, err := l.chain.read(ctx)
	return reading{held{all.last(), now}, began}, err
}

// takeAfter creates the term that follows the latest term. It returns the same errors as try.
func (l *Leases) takeAfter(ctx context.Context, lease *Lease, latest reading) (held, error) {
	previous, now, began := latest.term, latest.now, latest.began
	if err := lease.watch.check(previous, now, began, lease.duration); err != nil {
		return held{previous, now}, err
	}
	own := term{Number: previous.Number + 1, Holder: lease.holder, Acquired: now, Expires: now.Add(lease.duration), Awaited: l.Awaited}
	// Ignore a cancellation from here on: a run that stops between creating and checking its term would leave the App locked.
	ctx, stop := retry.Detached(ctx, lease.duration)
	defer stop()
	if err := l.create(ctx, lease, own); err != nil {
		return l.notCreated(ctx, lease, own, err)
	}
	// The previous holder may have renewed its expired term in the meantime. Both runs read the terms after writing, so at least one run
	// notices the other.
	all, now, err := lease.chain.read(ctx)
	if err != nil {
		return held{}, errors.Join(fmt.Errorf("could not check that no other run has the lock: %w", err), lease.chain.withdraw(ctx, own))
	}
	for _, t := range all {
		if t.Number < own.Number && (t.valid(now) || t.Number == previous.Number && t != previous) {
			return held{t, now}, errors.Join(ErrHeld, lease.chain.withdraw(ctx, own))
		}
	}
	if last := all.last(); !last.same(own) {
		return held{last, now}, ErrHeld
	}
	lease.number, lease.acquired = own.Number, own.Acquired
	lease.until, lease.ahead = began.Add(lease.duration-margin), now.Sub(lease.clock.Now())
	if len(all) > 1 {
		_ = lease.chain.remove(ctx, own, own.Number) // a failure is harmless: the next run deletes the old terms
	}
	return held{}, nil
}

// create stores a new term, creating the locks' project if necessary.
func (l *Leases) create(ctx context.Context, lease *Lease, own term) error {
	err := lease.chain.create(ctx, own)
	if !errors.Is(err, incus.ErrNotFound) {
		return err
	}
	if err := l.createProject(ctx); err != nil {
		return err
	}
	return lease.chain.create(ctx, own)
}

// notCreated handles a failure to create a term. It returns ErrHeld if another run won the race. If the request succeeded but its response was
// lost, it releases the term and tries again.
func (l *Leases) notCreated(ctx context.Context, lease *Lease, own term, cause error) (held, error) {
	if !errors.Is(cause, incus.ErrAlreadyExists) && !errors.Is(cause, incus.ErrOutcomeUnknown) {
		return held{}, fmt.Errorf("could not create the Incus profile that stores the lock: %w", cause)
	}
	all, now, err := lease.chain.read(ctx)
	if err != nil {
		return held{}, errors.Join(cause, err)
	}
	last := all.last()
	if last.same(own) {
		own.Released = true
		if err := lease.chain.write(ctx, own); err != nil {
			return held{}, errors.Join(cause, err)
		}
		return l.try(ctx, lease)
	}
	switch {
	case last.valid(now):
		return held{last, now}, ErrHeld
	case errors.Is(cause, incus.ErrAlreadyExists) && (last.Number == 0 || (last.ours() && last.Number >= own.Number)):
		return l.try(ctx, lease) // another run has taken the lock meanwhile, and released or deleted it
	}
	return held{last, now}, fmt.Errorf("could not create the Incus profile that stores the lock: %w", cause)
}

// open chooses the project that stores the App's lock and reads the latest term. If access to DefaultProject is forbidden, it falls back to
// the App's own project.
func (l *Leases) open(ctx context.Context, lease *Lease, project, name string) (reading, error) {
	home := cmp.Or(l.Project, DefaultProject)
	read := func() (reading, error) {
		lease.chain = l.chain(home, project, name)
		return lease.readLast(ctx)
	}
	last, err := read()
	if errors.Is(err, incus.ErrNotFound) {
		if err = l.createProject(ctx); err == nil {
			last, err = read()
		}
	}
	if errors.Is(err, incus.ErrForbidden) && l.Project == "" {
		home = project
		last, err = read()
	}
	if err != nil {
		return last, fmt.Errorf("could not read project %q, which holds the locks: %w", home, err)
	}
	return last, nil
}

// createProject creates the project that holds the locks. It contains only profiles.
func (l *Leases) createProject(ctx context.Context) error {
	err := l.CreateProject(ctx, incus.Project{
		Name: cmp.Or(l.Project, DefaultProject), Description: "homelabops: locks of Apps",
		Config: map[string]string{"features.images": "false", "features.profiles": "true", "features.storage.volumes": "false", "features.networks": "false"},
	})
	if errors.Is(err, incus.ErrAlreadyExists) {
		return nil
	}
	return err
}

// Status describes the run that has the lock of an App.
type Status struct {
	Holder            string
	Term              int64
	Acquired, Expires time.Time // by the server's clock; zero if unreadable
}

// MayBeHeld reports whether an apply or a backup may be changing a stack or an App. It reports true if the server doesn't answer.
func (l *Leases) MayBeHeld(ctx context.Context, project, owner string) bool {
	return slices.ContainsFunc([]string{OfOwner(owner), owner}, func(name string) bool {
		holder, err := l.Status(ctx, project, name)
		return holder != nil || retry.Temporary(err)
	})
}

// Status returns the holder of an App's lock, or nil if the lock is free. The error wraps incus.ErrForbidden if the client isn't allowed to
// read the locks.
func (l *Leases) Status(ctx context.Context, project, name string) (*Status, error) {
	home := cmp.Or(l.Project, DefaultProject)
	all, now, err := l.chain(home, project, name).read(ctx)
	if l.Project == "" && (errors.Is(err, incus.ErrForbidden) || errors.Is(err, incus.ErrNotFound)) {
		home = project // same fallback as in l.open
		all, now, err = l.chain(home, project, name).read(ctx)
	}
	switch last := all.last(); {
	case errors.Is(err, incus.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("could not read project %q, which holds the locks: %w", home, err)
	case last.valid(now):
		return &Status{last.Holder, last.Number, last.Acquired, last.Expires}, nil
	}
	return nil, nil
}
