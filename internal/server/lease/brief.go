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
	briefDuration = 20 * time.Second
	briefWait     = 90 * time.Second // much longer than the lock of a killed run lasts
)

// WithShortLock calls write with the lock of an object that Apps of all projects share. It waits for other runs, which have such a lock only for
// a few requests. project has the caller's App. If l is nil, Briefly only calls write.
//
// Its errors are never ErrHeld or ErrLost, which are about the lock of an App.
func (l *Leases) WithShortLock(ctx context.Context, project, kind, id string, write func(ctx context.Context) error) error {
	if l == nil {
		return write(ctx)
	}
	brief := *l
	brief.Duration, brief.Wait = min(cmp.Or(l.Duration, DefaultDuration), briefDuration), max(l.Wait, briefWait)
	name, run := NameOf(kind, id), rand.Text()
	// A client without access to DefaultProject falls back to the given project, so the project that has most networks comes first.
	held, err := brief.Take(ctx, "default", name, run)
	if errors.Is(err, incus.ErrForbidden) && l.Project == "" {
		held, err = brief.Take(ctx, project, name, run)
	}
	var refused *Error
	switch {
	case errors.As(err, &refused) && errors.Is(err, ErrHeld):
		return fmt.Errorf("another apply is changing the %s %s: %s", kind, id, refused.Cause.Error())
	case errors.As(err, &refused):
		return fmt.Errorf("could not lock the %s %s: %w", kind, id, refused.Cause)
	}
	locked, cancel := context.WithCancel(ctx)
	defer cancel()
	held.Keep(ctx, func(error) { cancel() })
	defer func() { _ = held.Forget(ctx) }() // after a failure, the lock expires
	return write(locked)
}
