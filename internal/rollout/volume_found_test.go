package rollout_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// byHand starts or stops an instance, as a user of the Incus CLI would.
func (s *sim) byHand(name, action string) {
	s.t.Helper()
	op, err := s.Incus.UpdateInstanceState(s.t.Context(), name, incus.InstanceStatePut{Action: action, Force: action == "stop"})
	if err == nil {
		err = op.Wait(s.t.Context())
	}
	must(s.t, err)
}

// TestDataOfManuallyStartedInstanceIsKept kills a recreate update and starts the old instance by hand. The instance writes data
// while the candidate and the snapshot of the killed update still exist.
func TestDataOfManuallyStartedInstanceIsKept(t *testing.T) {
	startOld := func(s *sim) {
		s.killDuringGate()
		s.byHand("web", "stop")
		s.byHand("web-g0", "start")
		s.fill("written after the manual start")
	}
	t.Run("destroy fails once", func(t *testing.T) {
		bubble(t, 1, func(t *testing.T, s *sim) {
			startOld(s)
			s.server.FailOperation(1, incustest.To(http.MethodDelete, "/1.0/instances/web"), "Not a Btrfs subvolume")
			s.fails(s.destroy())
			s.server.Revive()
			s.must(s.destroy())
			s.expectContent(s.volume(), s.data)
		})
	})
	t.Run("apply after the instance was deleted", func(t *testing.T) {
		bubble(t, 1, func(t *testing.T, s *sim) {
			startOld(s)
			s.byHand("web-g0", "stop")
			s.server.Remove("web-g0")
			s.desired.Prior.Generations = map[string]int{"0": 0}
			s.must(s.upgrade("1.0.0"))
			s.checkData("after the next apply")
		})
	})
}

func TestDestroyDuringRecreateKeepsPreviousData(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		want := s.data
		must(t, s.server.SetVolumeContent("default", s.volume(), "written by the candidate"))
		s.must(s.destroy())
		s.expectContent(s.volume(), want)
	})
}

func TestVolumeOfAnotherAppIsNeverRestored(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
		s.mustCreate()
		s.fill("found")
		s.must(s.destroy())
		s.desired.App.Devices = map[string]map[string]string{
			"db": {"type": "disk", "pool": "default", "source": "db-0-data", "path": "/db", "readonly": "true"},
		}
		tags := map[string]string{app.KeyApp: "db", app.KeyVolume: "data", app.KeyReplica: "0"}
		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "db-0-data", Config: tags}))
		must(t, s.server.SetVolumeContent("default", "db-0-data", "old"))
		s.server.Kill(1, patchOf("web"), false)
		s.killed(s.create())
		candidate, _ := s.server.Instance("web")
		op, err := s.Incus.CreateStoragePoolVolumeSnapshot(t.Context(), "default", "db-0-data", candidate.Config[app.KeyFound])
		if err == nil {
			err = op.Wait(t.Context())
		}
		must(t, err)
		must(t, s.server.SetVolumeContent("default", "db-0-data", "new"))
		s.must(s.destroy())
		s.expectContent("db-0-data", "new")
		s.expectContent(s.volume(), "found")
	})
}

// TestDataWrittenThroughEndpointIsKept kills a create after its endpoint exists. Clients then write data through the endpoint,
// which must survive the next apply.
func TestDataWrittenThroughEndpointIsKept(t *testing.T) {
	for name, kept := range map[string]bool{"existing volume": true, "new volume": false} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				endpoint := s.desired.Endpoint
				s.exclusive()
				s.desired.Endpoint, s.desired.App.Devices = endpoint, nil
				s.mayStop = func(incus.Instance) bool { return true }
				if kept {
					s.mustCreate()
					s.fill("found")
					s.must(s.destroy())
				}
				s.server.Kill(1, incustest.To(http.MethodPost, "/1.0/networks/*/forwards"), true)
				s.killed(s.create())
				s.fill("written through the endpoint")
				time.Sleep(24 * time.Hour)
				s.fails(s.Apply(t.Context(), toCreate(s.to("1.1.0")))).as(inventory.ErrExists)
				if _, err := s.upgrade("1.1.0"); err != nil { // as after `terraform import`
					t.Error(err)
				}
				s.checkData("after the next apply")
			})
		})
	}
}

// TestSnapshotWithUnknownResultIsTakenAgain simulates a server that has no record of a snapshot operation. The server may have crashed
// during the operation, so the snapshot may be incomplete.
func TestSnapshotWithUnknownResultIsTakenAgain(t *testing.T) {
	taken := incustest.To(http.MethodPost, "/1.0/storage-pools/*/volumes/custom/*/snapshots")
	for name, tc := range map[string]struct{ forgotten, want int }{"forgotten once": {1, 2}, "always forgotten": {0, 2}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.exclusive()
				s.mustCreate()
				s.fill("precious")
				s.server.ForgetNth(tc.forgotten, taken)
				s.must(s.upgrade("1.1.0"))
				if got := s.server.Count(taken); got != tc.want {
					t.Errorf("the snapshot was taken %d times, want %d", got, tc.want)
				}
				s.checkData("afterwards")
			})
		})
	}
}

// leaveData creates an App, writes "found" to the given volumes and destroys the App, which keeps its volumes. Each instance that starts
// later writes "migrated" to its volume.
func (s *sim) leaveData(volumes ...string) {
	s.t.Helper()
	s.desired.Rollout.AllowDowntime = true
	s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	s.mustCreate()
	for _, v := range volumes {
		must(s.t, s.server.SetVolumeContent("default", v, "found"))
	}
	s.must(s.destroy())
	s.server.OnStart = func(i incus.Instance) error {
		return s.server.SetVolumeContent("default", i.Devices["data"]["source"], "migrated")
	}
}

// TestExistingDataIsRestoredIfEndpointWasNeverCreated rolls back a create whose endpoint could not be created. The instance
// never served, so the volume must have its previous data.
func TestExistingDataIsRestoredIfEndpointWasNeverCreated(t *testing.T) {
	makes := incustest.To(http.MethodPost, "/1.0/networks/*/forwards")
	for name, fails := range map[string]func(s *sim){
		"busy":         func(s *sim) { s.server.FailNth(1, makes, 503, "busy") },
		"request lost": func(s *sim) { s.server.LoseNth(1, makes) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.leaveData("web-0-data")
				fails(s)
				s.fails(s.create())
				s.expect("after the failure", " → nothing")
				s.expectContent("web-0-data", "found")
			})
		})
	}
}

// TestDestroyOfKeptCreateRestoresExistingData keeps the instance of a failed create for debugging and then destroys the App, as
// the next apply does.
func TestDestroyOfKeptCreateRestoresExistingData(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.leaveData("web-0-data")
		s.desired.OnFailure = plan.Keep
		s.server.FailNth(1, incustest.To(http.MethodPost, "/1.0/networks/*/forwards"), 400, "no")
		s.fails(s.create())
		if _, err := s.destroy(); err != nil { // as Terraform does with a tainted resource
			t.Fatal(err)
		}
		s.expectContent("web-0-data", "found")
	})
}
