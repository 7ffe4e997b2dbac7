package rollout_test

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// onFullZFS creates an App whose data exceeds the size of its volume. meanwhile runs while version 2.0.0 fails.
func onFullZFS(t *testing.T, volume renderer.Volume, meanwhile func(*sim), test func(*testing.T, *sim)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		v := &s.Desired.App.Volumes[0]
		v.Pool = "tank"
		v.Size = volume.Size
		v.Existing = volume.Existing
		if v.Existing != "" {
			config := map[string]string{"size": "4B", "zfs.use_refquota": "true"}
			must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "tank", incus.StorageVolume{Name: v.Existing, Config: config}))
		}
		s.MustCreate()
		s.Fill("precious")
		once := sync.OnceFunc(func() {
			must(t, s.Server.SetVolumeContent("tank", s.Volume(), "damaged"))
			meanwhile(s)
		})
		s.Health = func(_, version string, _ time.Duration) error {
			if version != "2.0.0" {
				return nil
			}
			once()
			return errors.New("500")
		}
		test(t, s)
		s.Expect("in the end", "web active 1.0.0 Running → nothing")
		if got, _ := s.Server.VolumeContent("tank", s.Volume()); got != "precious" {
			t.Errorf("the volume contains %q", got)
		}
	}, incustest.WithPool("tank", "zfs"))
}

func (s *sim) expectSize(want string) {
	s.T.Helper()
	have, _, err := s.Incus.GetStoragePoolVolume(s.T.Context(), "tank", s.Volume())
	if must(s.T, err); have.Config["size"] != want {
		s.T.Errorf("the size is %q, want %q", have.Config["size"], want)
	}
}

func TestFullVolumeOnZFSIsRolledBack(t *testing.T) {
	for name, meanwhile := range map[string]func(*sim){
		"in place":           func(*sim) {},
		"beside other tools": func(s *sim) { s.Server.TakeForeignSnapshot("tank", s.Volume()) },
		"with a scheduled snapshot": func(s *sim) {
			op, err := s.Incus.CreateStoragePoolVolumeSnapshot(s.T.Context(), "tank", s.Volume(), "hourly")
			must(s.T, err)
			must(s.T, op.Wait(s.T.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFullZFS(t, renderer.Volume{Size: "4B"}, meanwhile, func(t *testing.T, s *sim) {
				result, err := s.Upgrade("2.0.0")
				if s.Fails(result, err).As(rollout.ErrRolledBack, rollouttest.BadVersion); !warned(result, "so it now has 1MiB") {
					t.Errorf("the warnings are %v", result.Warnings)
				}
				s.Must(s.Upgrade("1.1.0")) // the configured size is still valid
				s.Desired.App.Volumes[0].Size = "6B"
				s.Must(s.Upgrade("1.1.0"))
				s.expectSize("1MiB")
				s.Desired.App.Volumes[0].Size = "2MiB"
				s.Must(s.Upgrade("1.0.0"))
				s.expectSize("2MiB")
				s.Desired.App.Volumes[0].Size = "1MiB"
				s.Fails(s.Upgrade("1.1.0")).As(inventory.ErrRefused, "its size would change from 2MiB to 1MiB")
			})
		})
	}
}

func TestKilledRollbackOfAFullVolumeLeavesItALimit(t *testing.T) {
	writes := incustest.To(http.MethodPut, "/1.0/storage-pools/tank/volumes/custom/*")
	for n := 1; n <= 5; n++ { // restore, remove the limit, restore, try two limits
		for _, after := range []bool{false, true} {
			onFullZFS(t, renderer.Volume{Size: "4B"}, func(s *sim) { s.Server.Kill(n, writes, after) }, func(_ *testing.T, s *sim) {
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed)
				s.Server.Revive()
				time.Sleep(time.Minute)
				s.Must(s.Upgrade("1.0.0"))
				s.expectSize("1MiB")
			})
		}
	}
}

func TestRefusedLimitDoesNotKeepTheAppDown(t *testing.T) {
	onFullZFS(t, renderer.Volume{Size: "4B"}, func(s *sim) {
		limits := func(r incustest.Request) bool { return strings.Contains(string(r.Body), `"size":"1MiB"`) }
		s.Server.FailNth(0, limits, http.StatusInternalServerError, "Failed checking if volume update allowed: Reached maximum aggregate value")
	}, func(t *testing.T, s *sim) {
		result, err := s.Upgrade("2.0.0")
		if s.Fails(result, err).As(rollout.ErrRolledBack, rollouttest.BadVersion); !warned(result, "now has no limit") {
			t.Errorf("the warnings are %v", result.Warnings)
		}
		s.Server.Revive()
		s.Desired.App.Volumes[0].Size = "1MiB"
		s.Must(s.Upgrade("1.0.0"))
		s.expectSize("1MiB")
	})
}

func TestRollbackOfAFullExistingVolumeSaysWhatToDo(t *testing.T) {
	onFullZFS(t, renderer.Volume{Existing: "photos"}, func(*sim) {}, func(t *testing.T, s *sim) {
		_, err := s.Upgrade("2.0.0")
		if !errors.Is(err, rollout.ErrRollbackFailed) || !strings.Contains(err.Error(), "incus storage volume set tank photos size=SIZE") {
			t.Fatalf("the error is %v", err)
		}
		s.expectSize("4B")
		larger := incus.StorageVolumePut{Config: map[string]string{"size": "1MiB", "zfs.use_refquota": "true"}}
		must(t, s.Incus.UpdateStoragePoolVolume(t.Context(), "tank", "photos", larger, ""))
		s.Must(s.Upgrade("1.0.0"))
	})
}
