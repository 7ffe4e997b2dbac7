package rollout_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

var copiesAhead = incustest.WithExtensions("custom_volume_sftp")

func refreshing(r incustest.Request) bool {
	return copying(r) && strings.Contains(string(r.Body), `"refresh":true`)
}

func wholeCopy(r incustest.Request) bool { return copying(r) && !refreshing(r) }

func TestMoveCopiesWhileTheAppRunsAndKeepsLaterWrites(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Server.Slow(wholeCopy, time.Hour)
		s.Server.Meanwhile(1, incustest.To(http.MethodGet, "/1.0/storage-pools/fast/volumes/custom/*/sftp"), func(context.Context) bool {
			s.Expect("after the first copy", "web active 1.0.0 Running → nothing")
			s.Fill("written after the first copy")
			return true
		})
		if down := s.Must(s.Upgrade("1.1.0")).Downtime["0"]; down > time.Minute || s.Data == "precious" {
			t.Errorf("the downtime was %s, and the data is %q", down, s.Data)
		}
		s.expectMoved("afterwards")
	}, copiesAhead)
}

func TestFailedFirstCopyCausesNoDowntime(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Server.FailOperation(1, copying, "No space left on device")
		result, err := s.Upgrade("1.1.0")
		if s.Fails(result, err).As(rollout.ErrRolledBack, "No space left on device"); len(result.Downtime) > 0 {
			t.Errorf("the App was down: %v", result.Downtime)
		}
		s.expectNotMoved("afterwards")
	}, copiesAhead)
}

func TestMoveCopiesEverythingAfterTheStopIfTheFirstCopyIsOfNoUse(t *testing.T) {
	for name, fault := range map[string]func(*incustest.Server){
		"a file has vanished": func(s *incustest.Server) { s.FailOperation(1, copying, "Rsync send failed: exit status 24") },
		"no access to files": func(s *incustest.Server) {
			s.FailNth(0, incustest.To(http.MethodGet, "/1.0/*/*/*/*/*/sftp"), 403, "not authorized")
		},
		"no refresh": func(s *incustest.Server) { s.FailOperation(0, refreshing, "Not supported") },
	} {
		t.Run(name, func(t *testing.T) {
			moving(t, func(t *testing.T, s *sim) {
				fault(s.Server)
				result := s.Must(s.Upgrade("1.1.0"))
				if s.expectMoved("afterwards"); s.Server.Count(wholeCopy) != 2 || !warned(result, "had to be copied during the downtime") {
					t.Errorf("the volume was copied %d times, with the warnings %v", s.Server.Count(wholeCopy), result.Warnings)
				}
			}, copiesAhead)
		})
	}
}

func TestFilesAreForgottenAgainIfASnapshotPassesThroughTheFirstCopy(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Desired.App.Volumes[0].Pool = "plain"
		forgets := incustest.To(http.MethodGet, "/1.0/storage-pools/plain/volumes/custom/*/sftp")
		s.Server.Meanwhile(1, forgets, func(ctx context.Context) bool {
			op, err := s.Incus.CreateStoragePoolVolumeSnapshot(ctx, incustest.DefaultPool, "web-0-data", "hourly")
			return err == nil && op.Wait(ctx) == nil
		})
		s.Must(s.Upgrade("1.1.0"))
		snapshots, err := s.Incus.GetStoragePoolVolumeSnapshots(t.Context(), "plain", "web-0-data")
		if must(t, err); len(snapshots) != 1 || s.Server.Count(forgets) != 2 {
			t.Errorf("the files were forgotten %d times, and the snapshots are %v", s.Server.Count(forgets), snapshots)
		}
	}, copiesAhead, incustest.WithPool("plain", "dir"))
}

func TestFirstCopyOfAKilledMoveIsDeletedBeforeTheNextOne(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Server.Kill(1, copying, true)
		s.Fails(s.Upgrade("1.1.0")).Because(incustest.ErrKilled.Error())
		s.Server.Revive()
		s.Server.Meanwhile(1, copying, func(context.Context) bool {
			if all := s.Server.Volumes(); len(all) != 1 {
				t.Errorf("the next copy begins beside %v", all)
			}
			return true
		})
		s.Must(s.Upgrade("1.1.0"))
		s.expectMoved("afterwards")
	}, copiesAhead)
}

// TestEveryCallOfAMoveWithAFirstCopyMayFail is TestEveryCallOfAMoveToAnotherPoolMayFail on a server that can copy ahead.
func TestEveryCallOfAMoveWithAFirstCopyMayFail(t *testing.T) {
	k := relocation{"App", (*sim).Exclusive, (*sim).toPool, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"}
	everyCall(t, k.scenarios(), incustest.WithPool("fast", "btrfs"), copiesAhead)
}
