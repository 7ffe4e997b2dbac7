package rollout_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// abandonCandidate kills an update after the start of its candidate, to which a client then writes.
func (s *sim) abandonCandidate(update func() (rollout.Result, error)) {
	s.T.Helper()
	s.Server.Kill(1, stateTo("web", "start"), true)
	s.Killed(update())
	time.Sleep(time.Minute)
	_, pool := s.DataNow()
	must(s.T, s.Server.SetVolumeContent(pool, s.Volume(), "after the reboot"))
}

// expectKeptData checks that a warning names a snapshot with what the client wrote. It destroys the App to read the snapshot.
func (s *sim) expectKeptData(result rollout.Result) {
	s.T.Helper()
	_, err := s.DestroyApp()
	must(s.T, err)
	for _, pool := range []string{"default", "tank"} {
		volumes, err := s.Incus.GetStoragePoolVolumes(s.T.Context(), pool, incus.AllNames)
		must(s.T, err)
		for _, v := range volumes {
			all, err := s.Incus.GetStoragePoolVolumeSnapshots(s.T.Context(), pool, v.Name)
			must(s.T, err)
			for _, one := range all {
				if strings.HasPrefix(one.Name, restore.InterruptedPrefix) && warned(result, "snapshot "+one.Name+" of volume ") &&
					(v.Config[app.KeyApp] != "" || warned(result, "volume "+v.Name)) {
					must(s.T, s.Incus.RestoreStoragePoolVolumeSnapshot(s.T.Context(), pool, v.Name, one.Name))
					if got, _ := s.Server.VolumeContent(pool, v.Name); got != "after the reboot" {
						s.T.Errorf("the kept snapshot contains %q", got)
					}
					return
				}
			}
		}
	}
	s.T.Errorf("no warning names a snapshot that exists: %v", result.Warnings)
}

func TestRollbackOfAnInterruptedUpdateKeepsTheDataOfItsCandidate(t *testing.T) {
	for name, tc := range map[string]struct{ from, to, existing string }{
		"btrfs":                  {"default", "default", ""},
		"ZFS":                    {"tank", "tank", ""},
		"existing volume on ZFS": {"tank", "tank", "photos"},
		"move to another pool":   {"tank", "default", ""},
	} {
		for next, apply := range map[string]func(*sim) (rollout.Result, error){
			"old version":   func(s *sim) (rollout.Result, error) { return s.Upgrade("1.0.0") },
			"third version": func(s *sim) (rollout.Result, error) { return s.Upgrade("1.2.0") },
			"destroy":       (*sim).DestroyApp,
		} {
			t.Run(name+", "+next, func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					s.Exclusive()
					data := &s.Desired.App.Volumes[0]
					data.Pool, data.Existing = tc.from, tc.existing
					if tc.existing != "" {
						must(t, s.Incus.CreateStoragePoolVolume(t.Context(), tc.from, incus.StorageVolume{Name: tc.existing}))
					}
					s.MustCreate()
					s.Fill("before")
					data.Pool = tc.to
					s.abandonCandidate(func() (rollout.Result, error) { return s.Upgrade("1.1.0") })
					data.Pool = tc.from
					result := s.Must(apply(s))
					if got, _ := s.Server.VolumeContent(tc.from, s.Volume()); got != "before" {
						t.Errorf("the volume contains %q", got)
					}
					s.expectKeptData(result)
				}, incustest.WithPool("tank", "zfs"))
			})
		}
	}
}

func TestRollbackWaitsUntilTheDataOfTheCandidateIsKept(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Fill("before")
		s.abandonCandidate(func() (rollout.Result, error) { return s.Upgrade("1.1.0") })
		s.Server.FailOperation(0, incustest.To(http.MethodPost, "/1.0/storage-pools/*/volumes/custom/*/snapshots"), "out of space")
		if _, err := s.Upgrade("1.0.0"); err == nil || !strings.Contains(err.Error(), "rollout.keep_failed_data = false") {
			t.Errorf("want an error that says how to continue, got: %v", err)
		}
		s.Server.Revive()
		s.expectKeptData(s.Must(s.Upgrade("1.0.0")))
	}, incustest.WithPool("tank", "zfs"))
}

func TestCandidateThatNeverRanLeavesNoSnapshot(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Fill("before")
		s.Server.Kill(1, stateTo("web", "start"), false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Must(s.Upgrade("1.0.0"))
		all, err := s.Incus.GetStoragePoolVolumeSnapshots(t.Context(), "default", s.Volume())
		if err != nil || len(all) > 0 {
			t.Errorf("the snapshots are %v (%v), want none", all, err)
		}
	})
}
