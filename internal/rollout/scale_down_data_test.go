package rollout_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// TestDataOfDeletedClusterSurvivesInterruptedCreate creates a cluster on the volumes of a deleted one. The run is killed. The
// next run has another version, so it replaces the candidates, but it must keep the volumes.
func TestDataOfDeletedClusterSurvivesInterruptedCreate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.clustered(3)
		s.mustCreate()
		for _, v := range s.server.Volumes() {
			must(t, s.server.SetVolumeContent("default", v.Name, "precious"))
		}
		s.must(s.destroy())
		s.server.Kill(1, incustest.To(http.MethodPut, "/1.0/instances/web-0-g0/state"), false)
		s.killed(s.create())
		s.desired = s.to("1.1.0")
		s.must(s.create())
		for _, v := range s.server.Volumes() {
			if got, _ := s.server.VolumeContent("default", v.Name); got != "precious" {
				t.Errorf("volume %s contains %q, want it unchanged", v.Name, got)
			}
		}
	})
}

// TestRemovedReplicaKeepsItsLatestData removes a replica after its update was interrupted. The old instance and the snapshot
// from before the update still exist. The snapshot must not replace newer data.
func TestRemovedReplicaKeepsItsLatestData(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.desired.Endpoint, s.desired.Rollout.AllowDowntime = nil, true
		s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.mustCreate()
		must(t, s.server.SetVolumeContent("default", "web-1-data", "old"))
		s.server.Kill(1, incustest.To(http.MethodDelete, "/1.0/instances/web-1-g0"), false)
		s.killed(s.upgrade("1.1.0"))
		must(t, s.server.SetVolumeContent("default", "web-1-data", "new"))
		s.byHand("web-1", "stop")
		s.scaled(1)
		s.must(s.upgrade("1.1.0"))
		s.expectContent("web-1-data", "new")
	})
}

// TestRemovedReplicaKeepsOnlyItsMovedData removes a replica after a move to another pool was killed. The copy is already in use, but the
// old instance and the original volume still exist.
func TestRemovedReplicaKeepsOnlyItsMovedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2, incustest.WithPool("fast", "btrfs"))
		s.desired.Endpoint, s.desired.Rollout.AllowDowntime = nil, true
		s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.mustCreate()
		s.toPool(true)
		s.server.Kill(1, promotionOf("web-1"), true)
		s.killed(s.upgrade("1.1.0"))
		must(t, s.server.SetVolumeContent("fast", "web-1-data", "new"))
		s.scaled(1)
		s.must(s.upgrade("1.1.0"))
		if _, there := s.server.VolumeContent(incustest.DefaultPool, "web-1-data"); there {
			t.Error("the original volume still exists")
		}
		if got, _ := s.server.VolumeContent("fast", "web-1-data"); got != "new" {
			t.Errorf("the moved volume contains %q, want the latest data", got)
		}
	})
}

// TestCancelledRunSkipsRemainingSettleTime cancels an update after all replicas were promoted.
func TestCancelledRunSkipsRemainingSettleTime(t *testing.T) {
	bubble(t, 4, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.desired.Rollout.SettleTime, s.desired.Rollout.MaxParallel = 10*time.Minute, 4
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Minute, cancel)
		began := time.Now()
		s.must(s.Apply(ctx, toUpdate(s.to("1.1.0"))))
		if took := time.Since(began); took > 2*time.Minute {
			t.Errorf("the run took %s, want it to end soon after it was cancelled at one minute", took)
		}
	})
}
