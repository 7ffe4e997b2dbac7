package rollout_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// TestRollbackHasTimeForItsDrains rolls back many replicas whose connections stay open until the drain timeout. The rollback must be
// complete anyway.
func TestRollbackHasTimeForItsDrains(t *testing.T) {
	bubble(t, 12, func(t *testing.T, s *sim) {
		s.Desired.Rollout.DrainTimeout = 30 * time.Second // the default
		s.MustCreate()
		before := s.Has()
		s.Server.OnRead = connected
		s.Unhealthy("web-11-g1")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused")
		s.Expect("after the rollback", before)
	})
}

// TestLongDrainEnds updates an App with a drain timeout of 10 minutes, whose connections never end. The update must be complete after at
// most four applies.
func TestLongDrainEnds(t *testing.T) {
	for name, tc := range map[string]struct {
		replicas int
		prepare  func(s *sim)
	}{
		"one replica at a time": {3, func(s *sim) { s.Desired.App.Type = "quorum" }},
		"blue-green, killed while draining": {1, func(s *sim) {
			s.Server.Kill(1, incustest.To(http.MethodPut, "/1.0/instances/web-g0/state"), false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, tc.replicas, func(t *testing.T, s *sim) {
				if tc.replicas > 1 {
					tc.prepare(s)
				}
				s.MustCreate()
				s.Desired.Rollout.DrainTimeout = 10 * time.Minute
				s.Server.OnRead = connected
				if tc.replicas == 1 {
					tc.prepare(s)
					_, _ = s.Upgrade("1.1.0")
					s.Server.Revive()
				}
				var err error
				for range 4 {
					if _, err = s.Upgrade("1.1.0"); err == nil {
						return
					}
				}
				t.Errorf("the last apply still ended with %v: %s", err, s.Has())
			})
		})
	}
}

// TestRollbackWaitsForSlowBoot rolls back to a version that takes 6 minutes to become healthy. That is less than the healthy
// deadline, so the rollback must wait.
func TestRollbackWaitsForSlowBoot(t *testing.T) {
	for name, late := range map[string]bool{"health gate fails": false, "fails within the settle time": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
				s.Desired.Rollout.AllowDowntime = true
				s.Desired.Rollout.HealthyDeadline = 15 * time.Minute
				s.Desired.Rollout.SettleTime = time.Minute
				s.MayStop = func(incus.Instance) bool { return true }
				s.MustCreate()
				s.Fill("before")
				s.Health = func(_, version string, age time.Duration) error {
					if version == "1.0.0" && age < 6*time.Minute || version == "2.0.0" && (!late || age > 20*time.Second) {
						return errors.New("500")
					}
					return nil
				}
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
				time.Sleep(10 * time.Minute)
				s.Expect("afterwards", "web active 1.0.0 Running → web")
				s.CheckData("afterwards")
			})
		})
	}
}

// TestManyReplicasCanBeRemovedAtOnce removes 38 replicas that take 10 seconds each to stop.
func TestManyReplicasCanBeRemovedAtOnce(t *testing.T) {
	bubble(t, 40, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Scaled(2)
		s.Server.Slow(incustest.To(http.MethodPut, "/1.0/instances/*/state"), 10*time.Second) // like a container without an init system
		s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(s.Desired)))
	})
}
