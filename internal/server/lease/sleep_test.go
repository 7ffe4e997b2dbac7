package lease_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// recreateAsBob changes the locks as if another user destroyed and created the App while the first user's computer sleeps. It
// returns the other user's lock, which has the same number as the first user's lock.
func recreateAsBob(s *rollouttest.Sim, term int64) *lease.Lease {
	s.T.Helper()
	later := s.NewLeasesAhead("bob@desk", time.Hour) // skip ahead instead of waiting: waiting would fire the sleeping run's timers
	if err := rollouttest.Acquire(s.T, later, "2").Forget(s.T.Context()); err != nil {
		s.T.Error(err)
	}
	again := rollouttest.Acquire(s.T, later, "3")
	if term != again.Term() {
		s.T.Errorf("the new lock should have term %d like the old one, but has %d", term, again.Term())
	}
	return again
}

// sleepingLock returns the lock of a run that doesn't renew it, because the run's computer sleeps.
func sleepingLock(s *rollouttest.Sim) *lease.Lease {
	s.T.Helper()
	asleep, err := s.NewLeases("ann@laptop").Take(s.T.Context(), "", "web", "1")
	must(s.T, err)
	return asleep
}

// expectBob checks that bob's run 3 still has the lock.
func expectBob(s *rollouttest.Sim, when string, held *lease.Lease) {
	s.T.Helper()
	if err := held.Check(s.T.Context()); err != nil {
		s.T.Errorf("%s: the check of bob's lock failed: %v", when, err)
	}
	tenure, err := s.NewLeases("").Status(s.T.Context(), "", "web")
	if err != nil || tenure == nil || tenure.Holder != "bob@desk, run 3" {
		s.T.Errorf("%s: the lock belongs to %+v (%v), want bob's run 3", when, tenure, err)
	}
}

func TestHolderLosesItsLockIfAppWasCreatedAgain(t *testing.T) {
	for name, wake := range map[string]func(context.Context, *lease.Lease) error{
		"continues": func(ctx context.Context, l *lease.Lease) error {
			if err := l.Check(ctx); !errors.Is(err, lease.ErrLost) || !strings.Contains(err.Error(), "bob@desk, run 3 took it (lock number 1") {
				return fmt.Errorf("the check ended with %w, want an error that bob's run has the lock", err)
			}
			return nil
		},
		"releases its lock": func(ctx context.Context, l *lease.Lease) error { return l.Release(ctx) },
		"removes the App":   func(ctx context.Context, l *lease.Lease) error { return l.Forget(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
				asleep := sleepingLock(s)
				time.Sleep(time.Hour)
				again := recreateAsBob(s, asleep.Term())
				if err := wake(t.Context(), asleep); err != nil {
					t.Error(err)
				}
				expectBob(s, "afterwards", again)
				time.Sleep(2 * lease.DefaultDuration)
				expectBob(s, "two renewals later", again)
				_ = again.Release(t.Context())
			})
		})
	}
}

func TestHolderThatSleepsDuringRenewalLosesItsLock(t *testing.T) {
	for name, when := range map[string]incustest.Match{
		"before the renewal": incustest.To(http.MethodPut, "/1.0/profiles/*"),
		"after the renewal":  incustest.To(http.MethodGet, "/1.0/profiles"),
	} {
		t.Run(name, func(t *testing.T) {
			rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
				asleep := sleepingLock(s)
				time.Sleep(lease.DefaultDuration) // so that the next check renews the lock
				var again *lease.Lease
				s.Server.Meanwhile(1, when, func(context.Context) bool {
					again = recreateAsBob(s, asleep.Term())
					return true
				})
				if err := asleep.Check(t.Context()); !errors.Is(err, lease.ErrLost) {
					t.Errorf("the check ended with %v, want an error about the lost lock", err)
				}
				expectBob(s, "afterwards", again)
				_ = again.Release(t.Context())
			})
		})
	}
}

// TestLateRemovalKeepsTermsOfOthers simulates a run whose computer sleeps after it has created the profile of its lock, and before
// it deletes the profiles of earlier locks. The run must not delete the lock that another run has taken meanwhile.
func TestLateRemovalKeepsTermsOfOthers(t *testing.T) {
	rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
		must(t, sleepingLock(s).Release(t.Context()))
		var again *lease.Lease
		later := s.NewLeasesAhead("bob@desk", time.Hour)
		const reads = 2 // the third read of the profiles is the one before the deletion
		s.Server.Meanwhile(reads+1, incustest.To(http.MethodGet, "/1.0/profiles"), func(context.Context) bool {
			if err := rollouttest.Acquire(t, later, "2").Forget(t.Context()); err != nil {
				t.Error(err)
			}
			again = rollouttest.Acquire(t, later, "3")
			return true
		})
		asleep, err := s.NewLeases("ann@laptop").Take(t.Context(), "", "web", "2")
		must(t, err)
		if again == nil || again.Term() >= asleep.Term() {
			t.Fatalf("the sleeping run has term %d and the other run's lock is %v, want a lower term", asleep.Term(), again)
		}
		expectBob(s, "afterwards", again)
		_ = again.Release(t.Context())
	})
}

// TestLateWithdrawalKeepsTermsOfOthers simulates a run whose computer sleeps after it has created the profile of its lock. Then its
// next read of the locks fails, so the run gives up its lock. It must not delete the lock that another run has taken meanwhile.
func TestLateWithdrawalKeepsTermsOfOthers(t *testing.T) {
	rollouttest.Bubble(t, 1, func(t *testing.T, s *rollouttest.Sim) {
		reading := incustest.To(http.MethodGet, "/1.0/profiles")
		l := s.NewLeases("ann@laptop")
		var again *lease.Lease
		const reads = 2 // the second read comes after the profile was created
		s.Server.FailNth(reads, reading, http.StatusInternalServerError, "no")
		s.Server.Meanwhile(reads, reading, func(context.Context) bool {
			again = recreateAsBob(s, 1)
			return true
		})
		if _, err := l.Take(t.Context(), "", "web", "1"); err == nil || errors.Is(err, lease.ErrHeld) {
			t.Fatalf("the run ended with %v, want the error of the failed read", err)
		}
		expectBob(s, "afterwards", again)
		_ = again.Release(t.Context())
	})
}

// sleptClock is the clock of a computer that has woken from sleep.
type sleptClock struct {
	retry.SystemClock
	slept time.Duration
}

// Now returns a time whose wall clock includes the sleep and whose monotonic clock doesn't. Package time has no function for
// that.
func (d *sleptClock) Now() time.Time {
	now := time.Now()
	(*struct {
		wall uint64 // seconds start at bit 30
		ext  int64
		loc  *time.Location
	})(unsafe.Pointer(&now)).wall += uint64(d.slept/time.Second) << 30
	return now
}

func TestLockIsCheckedAfterSleep(t *testing.T) {
	s := rollouttest.New(t, 1) // without synctest, whose times have no monotonic clock
	clock := &sleptClock{}
	l := s.NewLeases("ann@laptop")
	l.Clock = clock
	held, err := l.Take(t.Context(), "", "web", "1")
	must(t, err)
	before := clock.Now()
	clock.slept = time.Hour
	if after := clock.Now(); after.Sub(before) > time.Minute || after.Round(0).Sub(before.Round(0)) < time.Hour {
		t.Fatalf("want one hour between %s and %s only on the wall clock", before, after)
	}
	others := incus.Profile{Name: "lease-web-2", Config: map[string]string{"user.homelab-ops.holder": "bob@desk"}}
	must(t, s.Server.Client(t).UseProject(lease.DefaultProject).CreateProfile(t.Context(), others))
	if err := held.Check(t.Context()); !errors.Is(err, lease.ErrLost) {
		t.Errorf("the check ended with %v, want an error about the lost lock", err)
	}
}
