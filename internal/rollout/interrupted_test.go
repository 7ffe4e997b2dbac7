package rollout_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// patchOf matches changes of an instance's tags, such as its promotion.
func patchOf(name string) incustest.Match {
	return incustest.To(http.MethodPatch, "/1.0/instances/"+name)
}

func promotionOf(name string) incustest.Match {
	return func(r incustest.Request) bool {
		return patchOf(name)(r) && strings.Contains(string(r.Body), `phase":"active"`)
	}
}

// stateTo matches the start or stop of an instance.
func stateTo(instance, action string) incustest.Match {
	return func(r incustest.Request) bool {
		return incustest.To(http.MethodPut, "/1.0/instances/"+instance+"/state")(r) && strings.Contains(string(r.Body), `"`+action+`"`)
	}
}

func TestCandidateWithOtherLimitsIsReplaced(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.Endpoint = nil
		s.Server.Kill(1, patchOf("web-g0"), false)
		s.Killed(s.Create())
		s.Desired.App.Limits = map[string]string{"limits.memory": "128MiB"}
		s.MustCreate()
		if i, _ := s.Server.Instance("web-g0"); i.Config["limits.memory"] != "128MiB" {
			t.Errorf("web-g0 has limits.memory %q, want the configured 128MiB", i.Config["limits.memory"])
		}
		again, err := s.Upgrade("1.0.0")
		if err != nil || !again.Plan.Empty() {
			t.Errorf("the plan of another apply is %v (%v), want none", again.Plan.Describe(), err)
		}
	})
}

// TestCandidateWithTemporaryNameIsReplaced kills an update before the new instance gets its final name, and then deletes the old instance.
func TestCandidateWithTemporaryNameIsReplaced(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Machine()
		s.MustCreate()
		s.Server.Kill(1, stateTo("web-g1", "stop"), false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Server.Remove("web")
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("afterwards", "web active 1.1.0 Running → nothing")
	})
}

// TestCandidateKeepsItsNameIfReplicasAreAdded continues a killed create with two replicas instead of one.
func TestCandidateKeepsItsNameIfReplicasAreAdded(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Devices = nil
		s.Server.Kill(1, promotionOf("web"), false)
		s.Killed(s.Create())
		s.Scaled(2)
		result := s.Must(s.Create())
		if got := result.Plan.Instances(); got["0"] != "web" || got["1"] != "web-1" {
			t.Errorf("the plan shows the instances %v, want web and web-1", got)
		}
		s.Expect("afterwards", "web active 1.0.0 Running; web-1 active 1.0.0 Running → nothing")
	})
}

func TestEndpointUsesAnotherReplicaDuringRecreate(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.Desired.Rollout.AllowDowntime = true
		s.MustCreate()
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("afterwards", "web-0 active 1.1.0 Running; web-1 active 1.1.0 Running → web-0") // the simulation reports instances that stop while the endpoint points to them
	})
}

func TestVolumesOfUnusedCandidateAreDeleted(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.Desired.Endpoint = nil
		s.Desired.Rollout.AllowDowntime = true
		s.MustCreate()
		s.Scaled(2)
		s.Server.Kill(1, patchOf("web-1"), false)
		s.Killed(s.Upgrade("1.0.0"))
		if all := s.Server.Volumes(); len(all) != 2 {
			t.Fatalf("after the killed run there are %d volumes, want 2", len(all))
		}
		s.Scaled(1)
		s.Must(s.Upgrade("1.0.0"))
		if all := s.Server.Volumes(); len(all) != 1 || all[0].Name != "web-0-data" {
			t.Errorf("the volumes are %+v, want only the volume of the serving replica", all)
		}
	})
}

func TestNextRunDeletesVolumesOfInterruptedRun(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Clustered(3)
		s.MustCreate()
		s.Server.Kill(1, incustest.To(http.MethodDelete, "/1.0/instances/*"), true) // killed before it deletes the volume
		s.Killed(s.Upgrade("1.1.0"))
		s.Must(s.Upgrade("1.1.0"))
		if all := s.Server.Volumes(); len(all) != 3 {
			t.Errorf("there are %d volumes, want one for each replica: %+v", len(all), all)
		}
	})
}

// killAfterStart kills a recreate update after its new instance has started.
func (s *sim) killAfterStart(version string) {
	s.T.Helper()
	s.Server.Kill(1, stateTo("web", "start"), true)
	s.Killed(s.Upgrade(version))
}

func TestMoveAfterInterruptedUpdateMovesPreviousData(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.toPool(false)
		s.killAfterStart("2.0.0")
		if content, _ := s.Server.VolumeContent(incustest.DefaultPool, "web-0-data"); !strings.HasPrefix(content, "spoiled") {
			t.Fatalf("the volume contains %q, want data that 2.0.0 has damaged", content)
		}
		s.toPool(true)
		s.Must(s.Upgrade("1.1.0"))
		s.expectMoved("afterwards")
	}, incustest.WithPool("other", "btrfs"))
}

func TestUpdateAfterInterruptedMoveCanRollBack(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.killAfterStart("1.1.0")
		s.toPool(false)
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		if content, _ := s.Server.VolumeContent(incustest.DefaultPool, "web-0-data"); content != "precious" {
			t.Errorf("after the rollback the volume contains %q, want precious", content)
		}
		if _, err := s.Upgrade("1.0.0"); err != nil { // also deletes the copy that the first run made
			t.Fatal(err)
		}
		s.CheckData("afterwards")
	})
}

func TestResumedInstanceGetsNewLimits(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.killAfterStart("1.1.0")
		s.Desired.App.Limits = map[string]string{"limits.memory": "64MiB"}
		s.Must(s.Upgrade("1.0.0"))
		if i, _ := s.Server.Instance("web"); i.Config["limits.memory"] != "64MiB" || !i.Running() {
			t.Errorf("web is %s and has limits.memory %q, want it running with 64MiB", i.Status, i.Config["limits.memory"])
		}
	})
}

// TestForgottenOperationsAreChecked simulates a busy server, which deletes each completed operation before the client can wait for
// it. The apply must succeed.
func TestForgottenOperationsAreChecked(t *testing.T) {
	for name, tc := range map[string]struct {
		kind func(s *sim)
		want string
	}{
		"blue-green": {func(*sim) {}, rollouttest.SimNew},
		"recreate":   {(*sim).Exclusive, "web active 1.1.0 Running → nothing"},
		"fixed name": {(*sim).Machine, "web active 1.1.0 Running → nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				tc.kind(s)
				s.MustCreate()
				s.Server.ForgetNth(0, incustest.Mutating)
				s.Must(s.Upgrade("1.1.0"))
				s.Expect("afterwards", tc.want)
			})
		})
	}
}

func TestForgottenFailedOperationIsAnError(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		start := incustest.To(http.MethodPut, "/1.0/instances/web-g1/state")
		s.Server.FailOperation(0, start, "it failed")
		s.Server.ForgetNth(0, start)
		_, err := s.Upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, incus.ErrForgotten) {
			t.Errorf("want a rollback because of an unknown outcome, got: %v", err)
		}
		if i, _ := s.Server.Instance("web-g0"); !i.Running() || i.Config[app.KeyPhase] != string(app.Active) {
			t.Errorf("web-g0 is %s and %s, want it active and running", i.Config[app.KeyPhase], i.Status)
		}
	})
}

func (s *sim) expectContent(volume, want string) {
	s.T.Helper()
	if got, _ := s.Server.VolumeContent("default", volume); got != want {
		s.T.Errorf("volume %s contains %q, want %q", volume, got, want)
	}
}

// TestReplicaRemovedDuringRecreateKeepsPreviousData kills the recreate update of a replica, then removes the replica and adds it
// again. The volume must have the data from before the update.
func TestReplicaRemovedDuringRecreateKeepsPreviousData(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Desired.Endpoint, s.Desired.Rollout.AllowDowntime = nil, true
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.MustCreate()
		_ = s.Server.SetVolumeContent("default", "web-1-data", "precious")
		s.Server.Kill(1, promotionOf("web-1"), false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Expect("after the kill", "web-0 active 1.1.0 Running; web-1 candidate 1.1.0 Running; web-1-g0 active 1.0.0 Stopped → nothing")
		_ = s.Server.SetVolumeContent("default", "web-1-data", "spoiled by the candidate")
		for _, replicas := range []int{1, 2} {
			s.Scaled(replicas)
			s.Must(s.Upgrade("1.1.0"))
			s.expectContent("web-1-data", "precious")
		}
	})
}

// TestInterruptedRecreateIsRestoredWithOtherVolumes configures another volume after a recreate update was killed. The data on
// the old volume must still be restored.
func TestInterruptedRecreateIsRestoredWithOtherVolumes(t *testing.T) {
	for version, want := range map[string]string{
		"2.0.0": "web active 1.0.0 Running → nothing", // unhealthy, so rolled back
		"1.2.0": "web active 1.2.0 Running → nothing",
	} {
		t.Run(version, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.killDuringGate()
				_ = s.Server.SetVolumeContent("default", s.Volume(), "spoiled by the candidate of the killed run")
				s.Data = ""
				s.Desired.App.Volumes = []renderer.Volume{{Name: "other", Path: "/other"}}
				_, _ = s.Upgrade(version)
				s.Expect("afterwards", want)
				s.expectContent(s.Volume(), "before")
			})
		})
	}
}

// TestAppThatIsNoLongerExclusiveResumesOldInstance kills a recreate update and then removes the exclusive resources from the
// configuration. The old instance must be started again before a new one is created.
func TestAppThatIsNoLongerExclusiveResumesOldInstance(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		s.Data = ""
		_ = s.Server.SetVolumeContent("default", "web-0-data", "spoiled by the candidate")
		s.Desired.App.Volumes, s.Desired.App.Devices = nil, nil
		_, err := s.Upgrade("2.0.0")
		if s.Has() != "web-g0 active 1.0.0 Running → nothing" {
			t.Errorf("got %s, want only web-g0, running; the upgrade ended with: %v", s.Has(), err)
		}
	})
}

// createWithNewSecret kills a create between the health gate and the promotion, corrects the secret without changing its
// version, and creates again. It returns the plan and the secret in the instance.
func (s *sim) createWithNewSecret(first string) (plan plan.Plan, secret string) {
	s.T.Helper()
	s.Desired.App.Secrets, s.Desired.App.SecretsVersion = map[string]string{"token": "mistyped"}, "1"
	s.Server.Kill(1, patchOf(first), false)
	s.Killed(s.Create())
	s.Desired.App.Secrets = map[string]string{"token": "right"}
	result := s.Must(s.Create())
	got, _, _ := s.Server.File(first, renderer.SecretsPath+"token")
	return result.Plan, string(got)
}

func TestCandidateWithSecretsIsReplaced(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		plan, secret := s.createWithNewSecret("web-g0")
		if secret != "right" {
			t.Errorf("the instance has the secret %q, want the corrected one", secret)
		}
		if steps := plan.Describe(); !slices.Equal(steps, []string{"delete web-g0, left over from an earlier apply", "create web-g0"}) {
			t.Errorf("unexpected plan: %q", steps)
		}
	})
}

func TestCandidateWithVolumesKeepsItsSecrets(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		plan, secret := s.createWithNewSecret("web")
		if secret != "mistyped" {
			t.Errorf("the instance has the secret %q, want the one from its creation", secret)
		}
		if warnings := plan.Warnings(); len(warnings) != 1 || !strings.Contains(warnings[0].Text, "instance web was created by an earlier apply that did not finish, and still has the secrets from that apply") {
			t.Errorf("the plan's warnings are %v, want one about the secrets", warnings)
		}
	})
}

func TestDestroyRetriesWhileInstanceIsBusy(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Must(s.Upgrade("1.0.0"))
		s.Server.FailOperation(1, incustest.To(http.MethodDelete, "/1.0/instances/*"), `Instance is busy running a "stop" operation`)
		if _, err := s.DestroyApp(); err != nil {
			t.Fatal(err)
		}
	})
}
