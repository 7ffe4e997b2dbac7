package rollout_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// TestIncompleteInstanceDoesNotBlockTheNextRun simulates a server that crashes while it creates an instance. That instance can be
// neither started nor deleted.
func TestIncompleteInstanceDoesNotBlockTheNextRun(t *testing.T) {
	creation := incustest.To(http.MethodPost, "/1.0/instances")
	for name, tc := range map[string]struct {
		prepare func(s *sim)
		nth     int // the server crashes at the nth creation of an instance
		fresh   bool
		rolledBack,
		then string
	}{
		"blue-green": {
			prepare: (*sim).MustCreate, nth: 2,
			rolledBack: "web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running; web-1-g1 candidate 1.1.0 Stopped → web-0-g0",
			then:       "web-0-g1 active 1.1.0 Running; web-1-g1 candidate 1.1.0 Stopped; web-1-g2 active 1.1.0 Running → web-0-g1",
		},
		"quorum": {
			prepare: func(s *sim) { s.Desired.App.Type, s.Desired.Replicas.Count = "quorum", 1; s.MustCreate() }, nth: 1,
			rolledBack: "web-g0 active 1.0.0 Running; web-g1 candidate 1.1.0 Stopped → web-g0",
			then:       "web-g1 candidate 1.1.0 Stopped; web-g2 active 1.1.0 Running → web-g2",
		},
		"create": {
			prepare: func(s *sim) { s.Desired.Replicas.Count = 1 }, nth: 1, fresh: true,
			rolledBack: "web-g0 candidate 1.0.0 Stopped → nothing",
			then:       "web-g0 candidate 1.0.0 Stopped; web-g1 active 1.1.0 Running → web-g1",
		},
		"recreate": {
			prepare: func(s *sim) { s.Exclusive(); s.MustCreate(); s.Fill("precious") }, nth: 1,
			rolledBack: "web active 1.0.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
			then:       "web active 1.1.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
		},
		"fixed name": {
			prepare: func(s *sim) { s.Machine(); s.MustCreate() }, nth: 1,
			rolledBack: "web active 1.0.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
			then:       "web active 1.1.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
		},
		"recreate with a fixed name": {
			prepare: func(s *sim) { s.ExclusiveMachine(); s.MustCreate(); s.Fill("precious") }, nth: 1,
			rolledBack: "web active 1.0.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
			then:       "web active 1.1.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				if tc.prepare != nil {
					tc.prepare(s)
				}
				s.Server.HalfMakeNth(tc.nth, creation)
				var err error
				if tc.fresh {
					_, err = s.Create()
				} else {
					_, err = s.Upgrade("1.1.0")
				}
				if !errors.Is(err, rollout.ErrRollbackFailed) || !strings.Contains(err.Error(), "Not a Btrfs subvolume") {
					t.Errorf("the first run ended with %v, want the server's error for the incomplete instance", err)
				}
				s.Expect("after the rollback", tc.rolledBack)
				result := s.Must(s.Apply(t.Context(), rollouttest.ToApply(s.To("1.1.0"), tc.fresh)))
				if len(result.Warnings) != 1 || !strings.HasPrefix(result.Warnings[0].String(), "Instance not deleted: ") {
					t.Errorf("the warnings are %v, want one about the incomplete instance", result.Warnings)
				}
				s.Expect("after the next run", tc.then)
				s.CheckData("after the next run")
				again, err := s.Upgrade("1.1.0")
				if err != nil || len(again.Plan.Describe()) != 1 || !strings.HasPrefix(again.Plan.Describe()[0], "delete web-") {
					t.Errorf("the plan of another apply is %q (%v), want only the deletion of the incomplete instance", again.Plan.Describe(), err)
				}
				s.Expect("after another apply", tc.then)
			})
		})
	}
}

// TestUndeletableInstanceFreesItsAddress simulates a server that crashes while it creates an instance with a static address. The
// next instance needs the same address.
func TestUndeletableInstanceFreesItsAddress(t *testing.T) {
	creation := incustest.To(http.MethodPost, "/1.0/instances")
	t.Run("create", func(t *testing.T) {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Exclusive()
			s.Server.HalfMakeNth(1, creation)
			if _, err := s.Create(); err == nil || !strings.Contains(err.Error(), "terraform untaint") {
				t.Fatalf("the first run ended with %v, want an error that mentions `terraform untaint`", err)
			}
			if _, err := s.DestroyApp(); err == nil || !strings.Contains(err.Error(), "why the server can't delete web-g0") {
				t.Errorf("the destroy ended with %v, want an error that tells the user to find out why the server can't delete web-g0", err)
			}
			s.Must(s.Create())
			s.Expect("after the next run", "web active 1.0.0 Running; web-g0 candidate 1.0.0 Stopped → nothing")
		})
	})
	t.Run("killed create", func(t *testing.T) {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Exclusive()
			s.Server.HalfMakeNth(1, creation)
			s.Server.Kill(1, creation, true)
			s.Killed(s.Create())
			s.Must(s.Create())
			s.Expect("after the next run", "web active 1.0.0 Running; web-g0 candidate 1.0.0 Stopped → nothing")
		})
	})
	for version, want := range map[string]string{
		"1.1.0": "web active 1.1.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
		"1.0.0": "web active 1.0.0 Running; web-g1 candidate 1.1.0 Stopped → nothing",
	} {
		t.Run("recreate, then apply "+version, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.MustCreate()
				s.Fill("precious")
				s.Server.HalfMakeNth(1, creation)
				s.Server.Kill(1, creation, true)
				s.Killed(s.Upgrade("1.1.0"))
				s.Must(s.Upgrade(version))
				s.Expect("after the next run", want)
				s.CheckData("after the next run")
			})
		})
	}
}

func TestRunningCandidateIsUsedBesideUndeletableOne(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Devices = nil
		s.MustCreate()
		s.Fill("found")
		s.Must(s.DestroyApp())
		s.Server.HalfMakeNth(1, incustest.To(http.MethodPost, "/1.0/instances"))
		s.Fails(s.Create()).Because("Not a Btrfs subvolume")
		s.Server.Kill(1, promotionOf("web"), false)
		s.Killed(s.Create())
		s.MustCreate()
		s.Expect("after the next run", "web active 1.0.0 Running; web-g0 candidate 1.0.0 Stopped → nothing")
		s.CheckData("after the next run")
	})
}

// TestUndeletableInstanceDoesNotRenameCandidate starts with an undeletable instance and a healthy candidate of the same replica. The
// next run must use that candidate and keep its name.
func TestUndeletableInstanceDoesNotRenameCandidate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Server.HalfMakeNth(1, incustest.To(http.MethodPost, "/1.0/instances"))
		s.Fails(s.Upgrade("1.1.0")).Because("Not a Btrfs subvolume")
		s.Server.Kill(1, patchOf("web-g2"), false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Expect("after the kill", "web-g0 active 1.0.0 Running; web-g1 candidate 1.1.0 Stopped; web-g2 candidate 1.1.0 Running → web-g0")
		s.Scaled(2)
		for range 2 {
			_, _ = s.Upgrade("1.1.0")
		}
		s.Expect("after two applies", "web-1-g0 active 1.1.0 Running; web-g1 candidate 1.1.0 Stopped; web-g2 active 1.1.0 Running → web-g2")
	})
}

// TestCandidateIsDeletedAfterFailedStart simulates a server that refuses the first deletion of an unhealthy candidate, because the
// instance is still running. The engine must try the deletion again, instead of treating the instance as undeletable.
func TestCandidateIsDeletedAfterFailedStart(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		before := s.Has()
		s.Health = func(_, version string, _ time.Duration) error {
			if version == "2.0.0" {
				return errors.New("500")
			}
			return nil
		}
		s.Server.FailNth(1, incustest.To(http.MethodDelete, "/1.0/instances/web-0-g1"), 400, "Instance is running")
		result, err := s.Upgrade("2.0.0")
		s.Fails(result, err).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		if errors.Is(err, rollout.ErrRollbackFailed) {
			t.Errorf("the upgrade ended with %v, want a complete rollback", err)
		}
		s.Expect("after the rollback", before)
	})
}

// TestPoolDeletedDuringRunIsIgnored deletes a storage pool after the engine has listed the pools and before it lists that pool's
// volumes.
func TestPoolDeletedDuringRunIsIgnored(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Server.FailNth(1, incustest.To(http.MethodGet, "/1.0/storage-pools/*/volumes/custom"), 404, "Storage pool not found")
		s.Must(s.Upgrade("1.1.0"))
	})
}
