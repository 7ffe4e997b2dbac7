package rollout_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// The run's computer sleeps while a reloaded instance is checked. When it wakes up, another run has the lock.
func TestLockLostDuringAReloadIsNotAFailedRollback(t *testing.T) {
	for name, result := range map[string]error{"healthy": nil, "unhealthy": errors.New("502 Bad Gateway")} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				s.Desired.App.Type, s.Desired.App.Params = "reloadable", map[string]any{"config": "one"}
				s.MustCreate()
				previous := s.Desired
				s.Desired.Prior.Config, s.Desired.App.Params = &previous.DesiredState, map[string]any{"config": "two"}

				var asleep atomic.Bool
				var taken *lease.Lease
				s.Leases = s.NewLeases("ann@desk")
				own := s.Leases.Profiles
				s.Leases.Profiles = func(project string) lease.Profiles { return asleepProfiles{own(project), &asleep} }
				s.Health = func(string, string, time.Duration) error {
					if taken == nil {
						asleep.Store(true)
						time.Sleep(3 * time.Minute)
						taken = rollouttest.Acquire(t, s.NewLeases("bob@laptop"), "2")
						asleep.Store(false)
					}
					return result
				}
				failure := s.Fails(s.Upgrade("1.0.0"))
				failure.As(lease.ErrLost, "Wait until the other apply ends")
				if errors.Is(failure.Err, rollout.ErrRollbackFailed) || strings.Contains(failure.Err.Error(), "Fix the cause") {
					t.Errorf("the error blames the rollback: %v", failure.Err)
				}
				must(t, taken.Release(t.Context()))
			})
		})
	}
}
