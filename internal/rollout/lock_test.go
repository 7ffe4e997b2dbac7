package rollout_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

func TestRunWritesNothingAfterLosingItsLock(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Leases = s.NewLeases("ann@desk")
		s.MustCreate()
		writes := -1
		healthy := s.Health
		s.Health = func(instance, version string, age time.Duration) error {
			if version == "1.1.0" && writes < 0 {
				// Another user takes the lock.
				profile := incus.Profile{Name: "lease-web-3", Config: map[string]string{"user.homelab-ops.holder": "bob@laptop"}}
				if err := s.Server.Client(t).UseProject(lease.DefaultProject).CreateProfile(t.Context(), profile); err != nil {
					t.Error(err)
				}
				writes = 0
			}
			if writes >= 0 {
				return errors.New("not yet")
			}
			return healthy(instance, version, age)
		}
		w := s.To("1.1.0")
		w.Rollout.HealthyDeadline = 5 * time.Minute
		before := s.Server.Count(incustest.Any)
		s.Fails(s.Apply(t.Context(), rollouttest.ToUpdate(w))).As(lease.ErrLost, "bob@laptop took it (lock number 3)")
		s.Expect("after the lock was lost", "web-0-g0 active 1.0.0 Running; web-0-g1 candidate 1.1.0 Running; web-1-g0 active 1.0.0 Running → web-0-g0")
		if i, _ := s.Server.Instance("web-0-g1"); i.Config["user.homelab-ops.term"] != "2" {
			t.Errorf("the candidate has the term %q, want 2, which is the term of its run", i.Config["user.homelab-ops.term"])
		}
		made := 0 // locks created: first the run's own, then the other holder's
		for _, r := range s.Server.Requests()[before:] {
			if r.Method == http.MethodPost && strings.HasSuffix(r.Path, "/profiles") && r.Query.Get("project") == lease.DefaultProject {
				made++
			}
			if made > 1 && r.Mutating() && strings.Contains(r.Path, "/instances") {
				t.Errorf("%s %s was called after another run had taken the lock", r.Method, r.Path)
			}
		}
	})
}

// TestCreateThatLosesItsLockLeavesTheApp simulates a run whose computer sleeps while the run promotes or rolls back its replica.
// Meanwhile another run takes the lock. The first run must not save the App to state, because the next apply would then destroy the
// other run's App.
func TestCreateThatLosesItsLockLeavesTheApp(t *testing.T) {
	for when, asleep := range map[string]incustest.Match{
		"during the promotion": patchOf("web-g0"),
		"during the rollback":  stateTo("web-g0", "stop"),
	} {
		t.Run(when, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Leases = s.NewLeases("ann@desk")
				if when == "during the rollback" {
					s.Health = func(string, string, time.Duration) error { return errors.New("never") }
					s.Desired.Rollout.HealthyDeadline = lease.DefaultDuration / 4 // time out between renewals: a renewal at the same instant would keep the lock alive
				}
				var bobs *lease.Lease
				s.Server.Meanwhile(1, asleep, func(ctx context.Context) bool {
					bobs = rollouttest.Acquire(t, s.NewLeasesAhead("bob@desk", time.Hour), "2")
					select {
					case <-ctx.Done():
					case <-time.After(lease.DefaultDuration):
					}
					return true
				})
				result, err := s.Create()
				if !errors.Is(err, lease.ErrLost) || !strings.Contains(err.Error(), "not saved to state") {
					t.Errorf("the create ended with %v, want an error about the lost lock", err)
				}
				if result.Remains(err) {
					t.Error("the App is saved to state, so the next apply would destroy the other run's App")
				}
				if bobs == nil {
					t.Fatal("the create ended before the other run took the lock")
				}
				_ = bobs.Release(t.Context())
			})
		})
	}
}

// TestLockIsKeptWhileServerDoesNotAnswer simulates an outage that outlasts the lock. The holder can't renew the lock, but no other
// run can take it either, so the holder keeps it.
func TestLockIsKeptWhileServerDoesNotAnswer(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Leases = s.NewLeases("ann@desk")
		s.MustCreate()
		starts := s.Server.OnStart
		s.Server.OnStart = func(i incus.Instance) error {
			s.Server.LoseNth(0, incustest.Any)
			time.AfterFunc(90*time.Second, s.Server.Revive)
			return starts(i)
		}
		result, err := s.Upgrade("1.1.0")
		s.Fails(result, err).As(rollout.ErrRolledBack, "EOF")
		if errors.Is(err, lease.ErrLost) || strings.Contains(err.Error(), "other run") {
			t.Errorf("the upgrade ended with %v, want a rollback", err)
		}
		s.Expect("afterwards", rollouttest.SimOld)
	})
}
