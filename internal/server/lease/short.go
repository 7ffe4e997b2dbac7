package lease

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

const (
	// ShortDuration is how long a lock that is held for only a few requests lasts without being renewed.
	ShortDuration = 20 * time.Second
	shortLockWait = 90 * time.Second // much longer than it takes for the lock of a killed run to expire
)

// WithShortLock calls write while holding the lock of an object that Apps of all projects share, such as a listen address. kind and id identify the
// object, and project is the project of the caller's App. Such a lock is held for only a few requests, so WithShortLock waits for other holders. If l
// is nil, it calls write without a lock.
//
// A failure to lock is never reported as ErrHeld or ErrLost, because those errors refer to the lock of an App.
func (l *Leases) WithShortLock(ctx context.Context, project, kind, id string, write func(ctx context.Context) error) error {
	if l == nil {
		return write(ctx)
	}

	short := *l
	short.Duration, short.Wait = min(cmp.Or(l.Duration, DefaultDuration), ShortDuration), max(l.Wait, shortLockWait)
	name, runID := NameOf(kind, id), rand.Text()

	// Locks are normally stored in l.Project or in DefaultProject. A client without access to DefaultProject stores the lock in the project that is
	// passed to Take instead. Try Incus's project "default" first, because most networks are in that project, and then the caller's project.
	held, err := short.Take(ctx, "default", name, runID)
	if errors.Is(err, incus.ErrForbidden) && l.Project == "" {
		held, err = short.Take(ctx, project, name, runID)
	}
	var refused *Error // Take returns every failure as an *Error
	switch {
	case errors.As(err, &refused) && errors.Is(err, ErrHeld):
		return fmt.Errorf("another apply is changing the %s %s: %s", kind, id, refused.Cause.Error())
	case errors.As(err, &refused):
		return fmt.Errorf("could not lock the %s %s: %w", kind, id, refused.Cause)
	}

	locked, cancel := context.WithCancel(ctx)
	defer cancel()
	held.Keep(ctx, func(error) { cancel() }) // renew the lock, and cancel write if the lock is lost
	defer func() { _ = held.Forget(ctx) }()  // release and delete the lock; if that fails, the lock expires by itself
	return write(locked)
}
