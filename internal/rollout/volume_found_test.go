package rollout_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// byHand starts or stops an instance, as a user of the Incus CLI would.
func (s *sim) byHand(name, action string) {
	s.T.Helper()
	op, err := s.Incus.UpdateInstanceState(s.T.Context(), name, incus.InstanceStatePut{Action: action, Force: action == "stop"})
	if err == nil {
		err = op.Wait(s.T.Context())
	}
	must(s.T, err)
}

// TestDataOfManuallyStartedInstanceIsKept kills a recreate update and starts the old instance by hand. The instance writes data
// while the candidate and the snapshot of the killed update still exist.
func TestDataOfManuallyStartedInstanceIsKept(t *testing.T) {
	startOld := func(s *sim) {
		s.killDuringGate()
		s.byHand("web", "stop")
		s.byHand("web-g0", "start")
		s.Fill("written after the manual start")
	}
	t.Run("destroy fails once", func(t *testing.T) {
		bubble(t, 1, func(t *testing.T, s *sim) {
			startOld(s)
			s.Server.FailOperation(1, incustest.To(http.MethodDelete, "/1.0/instances/web"), "Not a Btrfs subvolume")
			s.Fails(s.DestroyApp()).Because("Not a Btrfs subvolume")
			s.Server.Revive()
			s.Must(s.DestroyApp())
			s.expectContent(s.Volume(), s.Data)
		})
	})
	t.Run("apply after the instance was deleted", func(t *testing.T) {
		bubble(t, 1, func(t *testing.T, s *sim) {
			startOld(s)
			s.byHand("web-g0", "stop")
			s.Server.Remove("web-g0")
			s.Desired.Prior.Generations = map[string]int{"0": 0}
			s.Must(s.Upgrade("1.0.0"))
			s.CheckData("after the next apply")
		})
	})
}

func TestDestroyDuringRecreateKeepsPreviousData(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		want := s.Data
		must(t, s.Server.SetVolumeContent("default", s.Volume(), "written by the candidate"))
		s.Must(s.DestroyApp())
		s.expectContent(s.Volume(), want)
	})
}

func TestVolumeOfAnotherAppIsNeverRestored(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Fill("found")
		s.Must(s.DestroyApp())
		s.Desired.App.Devices = map[string]map[string]string{
			"db": {"type": "disk", "pool": "default", "source": "db-0-data", "path": "/db", "readonly": "true"},
		}
		tags := map[string]string{app.KeyApp: "db", app.KeyVolume: "data", app.KeyReplica: "0"}
		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "db-0-data", Config: tags}))
		must(t, s.Server.SetVolumeContent("default", "db-0-data", "old"))
		s.Server.Kill(1, patchOf("web"), false)
		s.Killed(s.Create())
		candidate, _ := s.Server.Instance("web")
		op, err := s.Incus.CreateStoragePoolVolumeSnapshot(t.Context(), "default", "db-0-data", candidate.Config[app.KeyFound])
		if err == nil {
			err = op.Wait(t.Context())
		}
		must(t, err)
		must(t, s.Server.SetVolumeContent("default", "db-0-data", "new"))
		s.Must(s.DestroyApp())
		s.expectContent("db-0-data", "new")
		s.expectContent(s.Volume(), "found")
	})
}

// TestDataWrittenThroughEndpointIsKept kills a create after its endpoint exists. Clients then write data through the endpoint,
// which must survive the next apply.
func TestDataWrittenThroughEndpointIsKept(t *testing.T) {
	for name, kept := range map[string]bool{"existing volume": true, "new volume": false} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				endpoint := s.Desired.Endpoint
				s.Exclusive()
				s.Desired.Endpoint, s.Desired.App.Devices = endpoint, nil
				s.MayStop = func(incus.Instance) bool { return true }
				if kept {
					s.MustCreate()
					s.Fill("found")
					s.Must(s.DestroyApp())
				}
				s.Server.Kill(1, incustest.To(http.MethodPost, "/1.0/networks/*/forwards"), true)
				s.Killed(s.Create())
				s.Fill("written through the endpoint")
				time.Sleep(24 * time.Hour)
				s.Fails(s.Apply(t.Context(), rollouttest.ToCreate(s.To("1.1.0")))).As(inventory.ErrExists)
				if _, err := s.Upgrade("1.1.0"); err != nil { // as after `terraform import`
					t.Error(err)
				}
				s.CheckData("after the next apply")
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
				s.Exclusive()
				s.MustCreate()
				s.Fill("precious")
				s.Server.ForgetNth(tc.forgotten, taken)
				s.Must(s.Upgrade("1.1.0"))
				if got := s.Server.Count(taken); got != tc.want {
					t.Errorf("the snapshot was taken %d times, want %d", got, tc.want)
				}
				s.CheckData("afterwards")
			})
		})
	}
}

// leaveData creates an App, writes "found" to the given volumes and destroys the App, which keeps its volumes. Each instance that starts
// later writes "migrated" to its volume.
func (s *sim) leaveData(volumes ...string) {
	s.T.Helper()
	s.Desired.Rollout.AllowDowntime = true
	s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	s.MustCreate()
	for _, v := range volumes {
		must(s.T, s.Server.SetVolumeContent("default", v, "found"))
	}
	s.Must(s.DestroyApp())
	s.Server.OnStart = func(i incus.Instance) error {
		return s.Server.SetVolumeContent("default", i.Devices["data"]["source"], "migrated")
	}
}

// TestExistingDataIsRestoredIfEndpointWasNeverCreated rolls back a create whose endpoint could not be created. The instance
// never served, so the volume must have its previous data.
func TestExistingDataIsRestoredIfEndpointWasNeverCreated(t *testing.T) {
	makes := incustest.To(http.MethodPost, "/1.0/networks/*/forwards")
	for name, fails := range map[string]func(s *sim){
		"busy": func(s *sim) {
			for n := range 100 { // more than the attempts within retry.ForwardTimeout
				s.Server.FailNth(n+1, makes, 503, "busy")
			}
		},
		"request lost": func(s *sim) { s.Server.LoseNth(1, makes) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.leaveData("web-0-data")
				fails(s)
				s.Fails(s.Create()).Because("POST /1.0/networks/incusbr0/forwards")
				s.Expect("after the failure", " → nothing")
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
		s.Desired.OnFailure = plan.Keep
		s.Server.FailNth(1, incustest.To(http.MethodPost, "/1.0/networks/*/forwards"), 400, "no")
		s.Fails(s.Create()).Because("an instance: no")
		if _, err := s.DestroyApp(); err != nil { // as Terraform does with a tainted resource
			t.Fatal(err)
		}
		s.expectContent("web-0-data", "found")
	})
}
