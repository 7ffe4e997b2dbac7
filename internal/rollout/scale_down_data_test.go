package rollout_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// TestDataOfDeletedClusterSurvivesInterruptedCreate creates a cluster on the volumes of a deleted one. The run is killed. The
// next run has another version, so it replaces the candidates, but it must keep the volumes.
func TestDataOfDeletedClusterSurvivesInterruptedCreate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Clustered(3)
		s.MustCreate()
		for _, v := range s.Server.Volumes() {
			must(t, s.Server.SetVolumeContent("default", v.Name, "precious"))
		}
		s.Must(s.DestroyApp())
		s.Server.Kill(1, incustest.To(http.MethodPut, "/1.0/instances/web-0-g0/state"), false)
		s.Killed(s.Create())
		s.Desired = s.To("1.1.0")
		s.Must(s.Create())
		for _, v := range s.Server.Volumes() {
			if got, _ := s.Server.VolumeContent("default", v.Name); got != "precious" {
				t.Errorf("volume %s contains %q, want it unchanged", v.Name, got)
			}
		}
	})
}

// TestRemovedReplicaKeepsItsLatestData removes a replica after its update was interrupted. The old instance and the snapshot
// from before the update still exist. The snapshot must not replace newer data.
func TestRemovedReplicaKeepsItsLatestData(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Desired.Endpoint, s.Desired.Rollout.AllowDowntime = nil, true
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.MustCreate()
		must(t, s.Server.SetVolumeContent("default", "web-1-data", "old"))
		s.Server.Kill(1, incustest.To(http.MethodDelete, "/1.0/instances/web-1-g0"), false)
		s.Killed(s.Upgrade("1.1.0"))
		must(t, s.Server.SetVolumeContent("default", "web-1-data", "new"))
		s.byHand("web-1", "stop")
		s.Scaled(1)
		s.Must(s.Upgrade("1.1.0"))
		s.expectContent("web-1-data", "new")
	})
}

// TestRemovedReplicaKeepsOnlyItsMovedData removes a replica after a move to another pool was killed. The copy is already in use, but the
// old instance and the original volume still exist.
func TestRemovedReplicaKeepsOnlyItsMovedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2, incustest.WithPool("fast", "btrfs"))
		s.Desired.Endpoint, s.Desired.Rollout.AllowDowntime = nil, true
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.MustCreate()
		s.toPool(true)
		s.Server.Kill(1, promotionOf("web-1"), true)
		s.Killed(s.Upgrade("1.1.0"))
		must(t, s.Server.SetVolumeContent("fast", "web-1-data", "new"))
		s.Scaled(1)
		s.Must(s.Upgrade("1.1.0"))
		if _, there := s.Server.VolumeContent(incustest.DefaultPool, "web-1-data"); there {
			t.Error("the original volume still exists")
		}
		if got, _ := s.Server.VolumeContent("fast", "web-1-data"); got != "new" {
			t.Errorf("the moved volume contains %q, want the latest data", got)
		}
	})
}

// TestCancelledRunSkipsRemainingSettleTime cancels an update after all replicas were promoted.
func TestCancelledRunSkipsRemainingSettleTime(t *testing.T) {
	bubble(t, 4, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.Rollout.SettleTime, s.Desired.Rollout.MaxParallel = 10*time.Minute, 4
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Minute, cancel)
		began := time.Now()
		s.Must(s.Apply(ctx, rollouttest.ToUpdate(s.To("1.1.0"))))
		if took := time.Since(began); took > 2*time.Minute {
			t.Errorf("the run took %s, want it to end soon after it was cancelled at one minute", took)
		}
	})
}
