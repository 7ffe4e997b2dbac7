package rollout_test

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func (s *sim) snapshots() string {
	s.T.Helper()
	all, err := s.Incus.GetStoragePoolVolumeSnapshots(s.T.Context(), "default", s.Volume())
	must(s.T, err)
	var names []string
	for _, one := range all {
		names = append(names, one.Name)
	}
	return withoutTimes(strings.Join(names, " "))
}

var timeInName = regexp.MustCompile(`-[0-9]{8}-[0-9]{6}`)

// withoutTimes shortens the names of spare volumes, and of the restore points of failed versions.
func withoutTimes(names string) string { return timeInName.ReplaceAllString(names, "") }

// TestSnapshotsOfLastUpdatesAreKept also returns to an earlier version with its data, as the guide describes it.
func TestSnapshotsOfLastUpdatesAreKept(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.Rollout.KeepSnapshots = 1
		s.MustCreate()
		s.Fill("of 1.0.0")
		expect := func(what, want string) {
			t.Helper()
			if got := s.snapshots(); got != want {
				t.Errorf("%s: the snapshots are %q, want %q", what, got, want)
			}
		}
		s.Must(s.Upgrade("1.1.0"))
		expect("after an update", "web-g0-1.0.0")
		s.Fill("of 1.1.0")
		s.Desired = s.To("1.1.0")
		s.Desired.App.Environment = map[string]string{"LOG": "debug"}
		s.Must(s.Upgrade("1.1.0"))
		expect("after a change without a new image", "web-g0-1.0.0 web-g1-1.1.0")
		s.Fails(s.Upgrade("2.0.0")).Because(rollouttest.BadVersion)
		expect("after a failed update", "web-g0-1.0.0 web-g1-1.1.0 web-failed")

		s.Server.Remove("web")
		must(t, s.Incus.RestoreStoragePoolVolumeSnapshot(t.Context(), "default", s.Volume(), "web-g0-1.0.0"))
		s.Data = "of 1.0.0"
		s.Must(s.Upgrade("1.0.0"))
		s.expectContent(s.Volume(), "of 1.0.0")
		s.Must(s.Upgrade("1.2.0"))
		expect("after the next update", "web-g1-1.1.0 web-failed web-g0-1.0.0")
	})
}

func TestExistingVolumeIsRestoredButNeverChanged(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Volumes[0].Existing = "photos"
		s.Fails(s.Create()).As(inventory.ErrRefused, `existing volume "photos" does not exist in pool "default"`)

		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "photos", Config: map[string]string{"user.owner": "someone"}}))
		s.MustCreate()
		s.Fill("precious")
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, "The volumes of web have their data from before the update")
		s.expectContent("photos", "precious")
		s.Must(s.Upgrade("1.1.0"))
		s.Must(s.DestroyApp())
		s.expectContent("photos", "precious")
		now, _, err := s.Incus.GetStoragePoolVolume(t.Context(), "default", "photos")
		must(t, err)
		for key := range now.Config {
			if key != "user.owner" && !strings.HasPrefix(key, "volatile.") {
				t.Errorf("the provider has set %s on the volume", key)
			}
		}
		if got := s.snapshots(); got != "web-failed" {
			t.Errorf("the snapshots are %q, want only that of the failed version", got)
		}
	})
}

func TestExistingVolumeOfAnotherInstanceIsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Existing: "photos"}}
		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "photos"}))
		s.Must(s.Create())
		other := s.Desired
		other.App.Name, other.App.Devices = "other", nil
		_, err := s.Apply(t.Context(), rollouttest.ToCreate(other))
		if err == nil || !strings.Contains(err.Error(), `"photos" is also used by instance web`) {
			t.Errorf("got %v", err)
		}
		if names := s.Names(); !slices.Equal(names, []string{"web"}) {
			t.Errorf("the instances are %v", names)
		}
	})
}

func TestNewVersionNeverStartsWithoutASnapshot(t *testing.T) {
	for _, cause := range []string{"Not supported", "No space left on device"} {
		bubble(t, 1, func(_ *testing.T, s *sim) {
			s.Exclusive()
			s.MustCreate()
			s.Fill("precious")
			s.Server.FailOperation(0, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom/*/snapshots"), cause)
			s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, "take a snapshot of volume web-0-data", cause)
			s.Expect(cause, "web active 1.0.0 Running → nothing")
			s.CheckData(cause)
		})
	}
}
