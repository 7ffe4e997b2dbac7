package rollout_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

func (s *sim) snapshots() string {
	s.t.Helper()
	all, err := s.Incus.GetStoragePoolVolumeSnapshots(s.t.Context(), "default", s.volume())
	must(s.t, err)
	var names []string
	for _, one := range all {
		names = append(names, one.Name)
	}
	return strings.Join(names, " ")
}

// TestSnapshotsOfLastUpdatesAreKept also returns to an earlier version with its data, as the guide describes it.
func TestSnapshotsOfLastUpdatesAreKept(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
		s.desired.Rollout.KeepSnapshots = 1
		s.mustCreate()
		s.fill("of 1.0.0")
		expect := func(what, want string) {
			t.Helper()
			if got := s.snapshots(); got != want {
				t.Errorf("%s: the snapshots are %q, want %q", what, got, want)
			}
		}
		s.must(s.upgrade("1.1.0"))
		expect("after an update", "web-g0-1.0.0")
		s.fill("of 1.1.0")
		s.desired = s.to("1.1.0")
		s.desired.App.Environment = map[string]string{"LOG": "debug"}
		s.must(s.upgrade("1.1.0"))
		expect("after a change without a new image", "web-g0-1.0.0")
		s.fails(s.upgrade("2.0.0"))
		expect("after a failed update", "web-g0-1.0.0")

		s.server.Remove("web")
		must(t, s.Incus.RestoreStoragePoolVolumeSnapshot(t.Context(), "default", s.volume(), "web-g0-1.0.0"))
		s.data = "of 1.0.0"
		s.must(s.upgrade("1.0.0"))
		s.expectContent(s.volume(), "of 1.0.0")
		s.must(s.upgrade("1.2.0"))
		if got := s.snapshots(); !strings.HasSuffix(got, "-1.0.0") || strings.Contains(got, " ") {
			t.Errorf("after the next update, the snapshots are %q", got)
		}
	})
}

func TestExistingVolumeIsRestoredButNeverChanged(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
		s.desired.App.Volumes[0].Existing = "photos"
		s.fails(s.create()).as(inventory.ErrRefused, `existing volume "photos" does not exist in pool "default"`)

		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "photos", Config: map[string]string{"user.owner": "someone"}}))
		s.mustCreate()
		s.fill("precious")
		s.fails(s.upgrade("2.0.0")).as(rollout.ErrRolledBack, "The volumes of web have their data from before the update")
		s.expectContent("photos", "precious")
		s.must(s.upgrade("1.1.0"))
		s.must(s.destroy())
		s.expectContent("photos", "precious")
		now, _, err := s.Incus.GetStoragePoolVolume(t.Context(), "default", "photos")
		must(t, err)
		for key := range now.Config {
			if key != "user.owner" && !strings.HasPrefix(key, "volatile.") {
				t.Errorf("the provider has set %s on the volume", key)
			}
		}
		if got := s.snapshots(); got != "" {
			t.Errorf("snapshots remain: %s", got)
		}
	})
}

func TestExistingVolumeOfAnotherInstanceIsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
		s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Existing: "photos"}}
		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "photos"}))
		s.must(s.create())
		other := s.desired
		other.App.Name, other.App.Devices = "other", nil
		_, err := s.Apply(t.Context(), toCreate(other))
		if err == nil || !strings.Contains(err.Error(), `"photos" is also used by instance web`) {
			t.Errorf("got %v", err)
		}
		if names := s.names(); !slices.Equal(names, []string{"web"}) {
			t.Errorf("the instances are %v", names)
		}
	})
}

func TestNewVersionNeverStartsWithoutASnapshot(t *testing.T) {
	for _, cause := range []string{"Not supported", "No space left on device"} {
		bubble(t, 1, func(_ *testing.T, s *sim) {
			s.exclusive()
			s.mustCreate()
			s.fill("precious")
			s.server.FailOperation(0, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom/*/snapshots"), cause)
			s.fails(s.upgrade("2.0.0")).as(rollout.ErrRolledBack, "take a snapshot of volume web-0-data", cause)
			s.expect(cause, "web active 1.0.0 Running → nothing")
			s.checkData(cause)
		})
	}
}
