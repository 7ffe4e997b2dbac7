package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// TestStoppedInstanceIsStartedBeforeItsUpdate stops the only instance by hand. After a failed update, the old instance must run.
func TestStoppedInstanceIsStartedBeforeItsUpdate(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(*sim)
		want    string
	}{
		"blue-green": {func(*sim) {}, "web-g0 active 1.0.0 Running → web-g0"},
		"recreate":   {(*sim).Exclusive, "web active 1.0.0 Running → nothing"},
		"machine":    {(*sim).Machine, "web active 1.0.0 Running → nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				tc.prepare(s)
				s.MayStop = func(incus.Instance) bool { return true }
				s.MustCreate()
				s.Fill("before")
				s.byHand(s.Names()[0], "stop")
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
				s.Expect("after the rollback", tc.want)
			})
		})
	}
}

// TestBrokenStoppedInstanceIsUpdated updates a stopped instance. Its old version is unhealthy, and the new version is healthy.
func TestBrokenStoppedInstanceIsUpdated(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MayStop = func(incus.Instance) bool { return true }
		s.byHand("web-g0", "stop")
		s.Health = func(_, version string, _ time.Duration) error {
			if version == "1.0.0" {
				return errors.New("connection refused")
			}
			return nil
		}
		if _, err := s.Upgrade("2.0.0"); err != nil {
			t.Error(err)
		}
		s.Expect("after the update", "web-g1 active 2.0.0 Running → web-g1")
	})
}

// TestErrorSaysThatNoHealthyInstanceIsLeft updates a stopped instance. Both the old and the new version are unhealthy.
func TestErrorSaysThatNoHealthyInstanceIsLeft(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(*sim)
		want    string
	}{
		"blue-green": {func(*sim) {}, "web-g0 active 1.0.0 Running → web-g0"},
		"recreate":   {(*sim).Exclusive, "web active 1.0.0 Running → nothing"},
		"with an endpoint": {func(s *sim) {
			endpoint := s.Desired.Endpoint
			s.Exclusive()
			s.Desired.Endpoint = endpoint
		}, "web active 1.0.0 Running → web"},
		"machine":            {(*sim).Machine, "web active 1.0.0 Running → nothing"},
		"machine, exclusive": {(*sim).ExclusiveMachine, "web active 1.0.0 Running → nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				tc.prepare(s)
				s.MayStop = func(incus.Instance) bool { return true }
				s.MustCreate()
				old := s.Names()[0]
				s.byHand(old, "stop")
				s.Health = func(string, string, time.Duration) error { return errors.New("connection refused") }
				began := time.Now()
				s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "may not be healthy: "+old)
				if took := time.Since(began); took > time.Minute {
					t.Errorf("the run took %s: the rollback must not wait for an instance that was unhealthy before", took)
				}
				s.Expect("after the rollback", tc.want)
			})
		})
	}
}

func TestPlanSaysThatStoppedInstanceIsStartedFirst(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MayStop = func(incus.Instance) bool { return true }
		s.byHand("web-g0", "stop")
		observed, err := s.Observe(t.Context(), "web", inventory.App{})
		if err != nil {
			t.Fatal(err)
		}
		problems, err := s.Problems(rollouttest.ToUpdate(s.To("1.1.0")), observed)
		if err != nil || len(problems) != 1 || problems[0].WarningTitle == "" || !strings.Contains(problems[0].Err.Error(), "web-g0 is stopped") {
			t.Errorf("the plan has the problems %v (%v), want a notice that web-g0 is started first", problems, err)
		}
	})
}

func TestUnhealthyStoppedMemberIsReplaced(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Desired.App.Type = "quorum"
		s.MustCreate()
		s.MayStop = func(incus.Instance) bool { return true }
		s.byHand("web-1-g0", "stop")
		s.Health = func(instance, _ string, _ time.Duration) error {
			if instance == "web-1-g0" {
				return errors.New("connection refused")
			}
			return nil
		}
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("afterwards", "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running; web-2-g1 active 1.1.0 Running → web-0-g1")
	})
}

// TestFailedRenameDoesNotKeepInstanceStopped rolls back an update while the server can't delete the new instance. In addition, the
// nth request to rename an instance fails.
func TestFailedRenameDoesNotKeepInstanceStopped(t *testing.T) {
	for n := 1; n <= 4; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.ExclusiveMachine()
				s.MustCreate()
				s.Server.FailNth(0, incustest.To(http.MethodDelete, "/1.0/instances/*"), 500, "no such dataset")
				s.Server.FailNth(n, incustest.To(http.MethodPost, "/1.0/instances/*"), 503, "busy")
				s.Fails(s.Upgrade("2.0.0")).Because("no such dataset")
				if i, there := s.Server.Instance("web"); !there || !i.Running() || i.Config[app.KeyVersion] != "1.0.0" {
					t.Errorf("the old instance does not run: %s", s.Has())
				}
			})
		})
	}
}

// An update renames the old and the new instance. The server then fails the request that follows one of the renames: for the old
// instance if n is 1, for the new instance if n is 2.
func TestFailureAfterRenameDoesNotKeepInstanceStopped(t *testing.T) {
	for status, want := range map[int]string{
		http.StatusInternalServerError: "web active 1.1.0 Running → nothing", // retried
		http.StatusForbidden:           "web active 1.0.0 Running → nothing", // rolled back
	} {
		for n := 1; n <= 2; n++ {
			t.Run(fmt.Sprint(status, " ", n), func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					s.Exclusive()
					s.MustCreate()
					s.Server.FailNth(1+n, incustest.To(http.MethodPatch, "/1.0/instances/*"), status, "no") // the first one pauses restarts
					_, _ = s.Upgrade("1.1.0")
					s.Expect("afterwards", want)
				})
			})
		}
	}
}

func TestEndpointSwitchesToFirstHealthyReplica(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MayStop = func(incus.Instance) bool { return true }
		for _, name := range []string{"web-0-g0", "web-1-g0", "web-2-g0"} {
			s.byHand(name, "stop")
		}
		s.Health = func(_, version string, _ time.Duration) error {
			if version == "1.0.0" {
				return errors.New("connection refused")
			}
			return nil
		}
		s.Server.Meanwhile(3, incustest.To(http.MethodPost, "/1.0/instances"), func(context.Context) bool {
			if has := s.Has(); !strings.Contains(has, "→ web-0-g1") {
				t.Errorf("while the third replica is replaced: %s, want the endpoint to point to web-0-g1", has)
			}
			return true
		})
		s.Must(s.Upgrade("1.1.0"))
	})
}

func TestRollbackNamesAnOldInstanceThatStoppedDuringTheUpdate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MayStop = func(incus.Instance) bool { return true }
		time.AfterFunc(4*time.Second, func() { s.byHand("web-g0", "stop") })
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, "have stopped or disappeared during the update: web-g0")
	})
}
