package lease

import (
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

var (
	// ErrHeld means that another run has the lock.
	ErrHeld = errors.New("app is locked")
	// ErrLost means that another run has taken the lock from this one. Nothing was written after that.
	ErrLost = errors.New("lock lost")
)

// Error describes a failure to take a lock.
type Error struct {
	Kind   error // ErrHeld if another run has the lock; otherwise the same as Cause
	Cause  error
	Advice string // what the user should do; empty if Cause already explains it
}

func (e *Error) Error() string { return "take the lock: " + e.Cause.Error() }

// Unwrap returns the kind and the cause.
func (e *Error) Unwrap() []error { return []error{e.Kind, e.Cause} }

// refused converts err to the error that Take returns. current is the term that another run holds, if any.
func (l *Leases) refused(c chain, current held, err error) *Error {
	if !errors.Is(err, ErrHeld) {
		e := &Error{Kind: err, Cause: err}
		if errors.Is(err, incus.ErrForbidden) && l.Project != "" {
			e.Advice = fmt.Sprintf("The provider stores locks as Incus profiles, so the client needs the right to create profiles in the project %q (lock_project). If the project does not exist, create it with features.profiles = true. Then give the client's certificate access to the project "+
				"(`incus config trust edit`). Or set lock_project to the project of the Apps, in every configuration that manages these Apps.", l.Project)
		}
		return e
	}
	if !current.ours() {
		return &Error{
			Kind:   ErrHeld,
			Cause:  fmt.Errorf("the profile %s has the name of the App's lock, but contains no valid lock information", c.name(current.Number)),
			Advice: "The provider stores locks as Incus profiles, and this profile was created or edited by hand. Make sure that no apply of this App is running. Then delete the profile from the project that stores the locks (lock_project, by default homelab-ops-meta).",
		}
	}
	if !current.now.Before(current.Expires) {
		return &Error{
			Kind: ErrHeld,
			Cause: fmt.Errorf("the clocks of the cluster's nodes differ: %s is still renewing the lock, but its expiry time (%s) has already passed on the Incus server (%s)",
				current.Holder, stamp(current.Expires), stamp(current.now)),
			Advice: "Synchronize the clocks (chrony, systemd-timesyncd), wait for that run to end, and apply again.",
		}
	}
	return &Error{
		Kind: ErrHeld,
		Cause: fmt.Errorf("%s has had the lock since %s (%s ago); it expires at %s (in %s) unless renewed",
			current.Holder, stamp(current.Acquired), retry.Text(current.now.Sub(current.Acquired)), stamp(current.Expires), retry.Text(current.Expires.Sub(current.now))),
		Advice: "Wait for that run to end, then apply again. If it was killed, wait until its lock has expired. To make Terraform wait for locks, set lock_timeout in the provider configuration.",
	}
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
