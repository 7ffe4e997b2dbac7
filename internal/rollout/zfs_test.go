package rollout_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// onZFS creates an App with data on ZFS. A scheduled snapshot is taken while a broken version of the App is running.
func onZFS(t *testing.T, existing string, test func(*testing.T, *sim)) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Volumes[0].Pool, s.Desired.App.Volumes[0].Existing = "tank", existing
		if existing != "" {
			must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "tank", incus.StorageVolume{Name: existing}))
		}
		s.MustCreate()
		s.Fill("precious")
		schedule := sync.OnceFunc(func() {
			op, err := s.Incus.CreateStoragePoolVolumeSnapshot(t.Context(), "tank", s.Volume(), "hourly")
			must(t, err)
			must(t, op.Wait(t.Context()))
		})
		s.Health = func(_, version string, _ time.Duration) error {
			if version != "2.0.0" {
				return nil
			}
			schedule()
			return errors.New("500")
		}
		test(t, s)
		s.Expect("in the end", "web active 1.0.0 Running → nothing")
		if got, _ := s.Server.VolumeContent("tank", s.Volume()); got != "precious" {
			t.Errorf("the volume contains %q", got)
		}
	}, incustest.WithPool("tank", "zfs"))
}

// expectMovedSnapshot checks that the scheduled snapshot survives on a volume outside the App.
func (s *sim) expectMovedSnapshot() {
	s.T.Helper()
	for _, v := range s.Server.Volumes() {
		all, err := s.Incus.GetStoragePoolVolumeSnapshots(s.T.Context(), "tank", v.Name)
		must(s.T, err)
		if v.Config[app.KeyApp] == "" && slices.ContainsFunc(all, func(one incus.StorageVolumeSnapshot) bool { return one.Name == "hourly" }) {
			return
		}
	}
	s.T.Error("the scheduled snapshot is lost")
}

func TestRollbackOnZFSMovesLaterSnapshots(t *testing.T) {
	onZFS(t, "", func(t *testing.T, s *sim) {
		result, err := s.Upgrade("2.0.0")
		s.Fails(result, err).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		if !warned(result, "The original is now the volume web-0-data-") {
			t.Errorf("the warnings are %v", result.Warnings)
		}
		s.expectMovedSnapshot()
	})
}

func TestInterruptedRollbackOnZFSLosesNoSnapshot(t *testing.T) {
	copies := incustest.To(http.MethodPost, "/1.0/storage-pools/tank/volumes/custom")
	renames := incustest.To(http.MethodPost, "/1.0/storage-pools/tank/volumes/custom/web-0-data")
	for name, fault := range map[string]func(*incustest.Server){
		"killed during the copy":   func(s *incustest.Server) { s.Kill(1, copies, true) },
		"no space for the copy":    func(s *incustest.Server) { s.FailOperation(0, copies, "out of space") },
		"killed before the rename": func(s *incustest.Server) { s.Kill(1, renames, false) },
		"killed after the rename":  func(s *incustest.Server) { s.Kill(1, renames, true) },
	} {
		t.Run(name, func(t *testing.T) {
			onZFS(t, "", func(_ *testing.T, s *sim) {
				fault(s.Server)
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed)
				s.Server.Revive()
				time.Sleep(time.Minute)
				s.Must(s.Upgrade("1.0.0"))
				s.expectMovedSnapshot()
			})
		})
	}
}

func TestRollbackOnZFSNamesLaterSnapshotsOfAnExistingVolume(t *testing.T) {
	onZFS(t, "photos", func(t *testing.T, s *sim) {
		if found := s.findings("2.0.0"); !strings.Contains(found, `never replaces the existing volume "photos"`) {
			t.Errorf("the plan doesn't warn, but reports %q", found)
		}
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed, "later ones: hourly", "snapshot delete tank photos")
		op, err := s.Incus.DeleteStoragePoolVolumeSnapshot(t.Context(), "tank", "photos", "hourly")
		must(t, err)
		must(t, op.Wait(t.Context()))
		s.Must(s.Upgrade("1.0.0"))
	})
}
