package rollout_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// expectOneWriter reports a violation if an instance starts while another running instance uses the same volume.
func (s *sim) expectOneWriter() {
	starts := s.Server.OnStart
	s.Server.OnStart = func(i incus.Instance) error {
		for _, other := range s.Server.Instances() {
			if other.Running() && other.Name != i.Name && i.Devices["data"] != nil && other.Devices["data"]["source"] == i.Devices["data"]["source"] {
				s.Violated("%s was started while %s was running with the same volume", i.Name, other.Name)
			}
		}
		return starts(i)
	}
}

// failAfterPromotion creates an App whose version 2.0.0 damages the data, passes its health gate, and fails within the settle
// time.
func (s *sim) failAfterPromotion() {
	s.Exclusive()
	s.Desired.App.Devices = nil
	s.MustCreate()
	s.Fill("before")
	s.Health = func(_, version string, age time.Duration) error {
		if version == "2.0.0" && age > 5*time.Second {
			return errors.New("500")
		}
		return nil
	}
}

// TestRollbackWithUndeletableInstanceHasOneWriter rolls back a recreate update after its promotion. The server can't delete the
// new instance.
func TestRollbackWithUndeletableInstanceHasOneWriter(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.failAfterPromotion()
		s.expectOneWriter()
		s.Server.FailOperation(0, incustest.To(http.MethodDelete, "/1.0/instances/*"), "dataset is busy")
		s.Fails(s.Upgrade("2.0.0")).Because(rollouttest.BadVersion)
		s.Expect("after the rollback", "web active 1.0.0 Running; web-g1 candidate 2.0.0 Stopped → nothing")
		s.Server.Revive()
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("after the next apply", "web active 1.0.0 Running → nothing")
	})
}

// TestInterruptedRollbackRestoresTheData interrupts the rollback of a promoted version and then applies the old version. The old
// version must get the data from before the update.
func TestInterruptedRollbackRestoresTheData(t *testing.T) {
	stop := func(r incustest.Request) bool {
		return stateTo("web", "stop")(r) && strings.Contains(string(r.Body), `"force":true`) // matches only the new instance: the old one is stopped gracefully
	}
	for name, spoil := range map[string]func(s *sim){
		"killed before the new instance stops":      func(s *sim) { s.Server.Kill(1, stop, false) },
		"killed before the new instance is deleted": func(s *sim) { s.Server.Kill(1, incustest.To(http.MethodDelete, "/1.0/instances/web"), false) },
		"the new instance can't be stopped":         func(s *sim) { s.Server.FailOperation(0, stop, "did not stop in time") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.failAfterPromotion()
				spoil(s)
				s.Fails(s.Upgrade("2.0.0")).Because(rollouttest.BadVersion)
				s.Server.Revive()
				s.Must(s.Upgrade("1.0.0"))
				s.expectContent(s.Volume(), "before")
			})
		})
	}
}

// TestRollbackOfAnInstanceIsRetried simulates a server that refuses the first start of the old instance during the rollback. At
// that time, the old instance already has its fixed name again.
func TestRollbackOfAnInstanceIsRetried(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.ExclusiveMachine()
		s.MustCreate()
		s.Fill("before")
		s.Server.FailNth(2, stateTo("web", "start"), 503, "busy") // the first start is that of the new instance
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		s.Expect("after the rollback", "web active 1.0.0 Running → nothing")
	})
}

// TestUndeletableInstanceGivesUpItsName rolls back an update after the new instance got the fixed name. The server can't delete the
// new instance, but the old instance must get the name again.
func TestUndeletableInstanceGivesUpItsName(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.ExclusiveMachine()
		s.MustCreate()
		s.Fill("before")
		s.Server.FailOperation(0, incustest.To(http.MethodDelete, "/1.0/instances/web"), "dataset is busy")
		_, _ = s.Upgrade("2.0.0")
		for range 2 {
			_, _ = s.Upgrade("1.0.0")
		}
		if !strings.Contains(s.Has(), "web active 1.0.0 Running") {
			t.Errorf("the old instance doesn't run under its name: %s", s.Has())
		}
	})
}

// TestRecoveredInstanceIsNotRestartedIfCleanupFails simulates a server that can't delete snapshots, or can't delete instances.
func TestRecoveredInstanceIsNotRestartedIfCleanupFails(t *testing.T) {
	for what, path := range map[string]string{
		"a snapshot":          "/1.0/storage-pools/*/volumes/custom/*/snapshots/*",
		"the failed instance": "/1.0/instances/*",
	} {
		for kind, prepare := range map[string]func(*sim){"App": (*sim).Exclusive, "machine": (*sim).ExclusiveMachine} {
			t.Run(what+" of "+kind, func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					prepare(s)
					s.MustCreate()
					s.Fill("before")
					s.Server.FailNth(0, incustest.To(http.MethodDelete, path), 500, "disk error")
					started, starts := 0, s.Server.OnStart
					s.Server.OnStart = func(i incus.Instance) error {
						if i.Config[app.KeyVersion] == "1.0.0" {
							started++
						}
						return starts(i)
					}
					_, err := s.Upgrade("2.0.0")
					if started != 1 {
						t.Errorf("the old instance was started %d times, want once", started)
					}
					if err == nil || !strings.Contains(err.Error(), `Replica "0" was restored (web`) || !strings.Contains(err.Error(), "disk error") || strings.Contains(err.Error(), "removed:") {
						t.Errorf("the error does not describe the current state: %v", err)
					}
				})
			})
		}
	}
}
