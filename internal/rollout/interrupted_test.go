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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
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
		s.desired.Endpoint = nil
		s.server.Kill(1, patchOf("web-g0"), false)
		s.killed(s.create())
		s.desired.App.Limits = map[string]string{"limits.memory": "128MiB"}
		s.mustCreate()
		if i, _ := s.server.Instance("web-g0"); i.Config["limits.memory"] != "128MiB" {
			t.Errorf("web-g0 has limits.memory %q, want the configured 128MiB", i.Config["limits.memory"])
		}
		again, err := s.upgrade("1.0.0")
		if err != nil || !again.Plan.Empty() {
			t.Errorf("the plan of another apply is %v (%v), want none", again.Plan.Steps(), err)
		}
	})
}

// TestCandidateWithTemporaryNameIsReplaced kills an update before the new instance gets its final name, and then deletes the old instance.
func TestCandidateWithTemporaryNameIsReplaced(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.machine()
		s.mustCreate()
		s.server.Kill(1, stateTo("web-g1", "stop"), false)
		s.killed(s.upgrade("1.1.0"))
		s.server.Remove("web")
		s.must(s.upgrade("1.1.0"))
		s.expect("afterwards", "web active 1.1.0 Running → nothing")
	})
}

// TestCandidateKeepsItsNameIfReplicasAreAdded continues a killed create with two replicas instead of one.
func TestCandidateKeepsItsNameIfReplicasAreAdded(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
		s.desired.App.Devices = nil
		s.server.Kill(1, promotionOf("web"), false)
		s.killed(s.create())
		s.scaled(2)
		result := s.must(s.create())
		if got := result.Plan.Instances(); got["0"] != "web" || got["1"] != "web-1" {
			t.Errorf("the plan shows the instances %v, want web and web-1", got)
		}
		s.expect("afterwards", "web active 1.0.0 Running; web-1 active 1.0.0 Running → nothing")
	})
}

func TestEndpointUsesAnotherReplicaDuringRecreate(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.desired.Rollout.AllowDowntime = true
		s.mustCreate()
		s.must(s.upgrade("1.1.0"))
		s.expect("afterwards", "web-0 active 1.1.0 Running; web-1 active 1.1.0 Running → web-0") // the simulation reports instances that stop while the endpoint points to them
	})
}

func TestVolumesOfUnusedCandidateAreDeleted(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.desired.App.Volumes, s.desired.Endpoint, s.desired.Rollout.AllowDowntime = []renderer.Volume{{Name: "data", Path: "/data"}}, nil, true
		s.mustCreate()
		s.scaled(2)
		s.server.Kill(1, patchOf("web-1"), false)
		s.killed(s.upgrade("1.0.0"))
		if all := s.server.Volumes(); len(all) != 2 {
			t.Fatalf("after the killed run there are %d volumes, want 2", len(all))
		}
		s.scaled(1)
		s.must(s.upgrade("1.0.0"))
		if all := s.server.Volumes(); len(all) != 1 || all[0].Name != "web-0-data" {
			t.Errorf("the volumes are %+v, want only the volume of the serving replica", all)
		}
	})
}

func TestNextRunDeletesVolumesOfInterruptedRun(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.clustered(3)
		s.mustCreate()
		s.server.Kill(1, incustest.To(http.MethodDelete, "/1.0/instances/*"), true) // killed before it deletes the volume
		s.killed(s.upgrade("1.1.0"))
		s.must(s.upgrade("1.1.0"))
		if all := s.server.Volumes(); len(all) != 3 {
			t.Errorf("there are %d volumes, want one for each replica: %+v", len(all), all)
		}
	})
}

// killAfterStart kills a recreate update after its new instance has started.
func (s *sim) killAfterStart(version string) {
	s.t.Helper()
	s.server.Kill(1, stateTo("web", "start"), true)
	s.killed(s.upgrade(version))
}

func TestMoveAfterInterruptedUpdateMovesPreviousData(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.toPool(false)
		s.killAfterStart("2.0.0")
		if content, _ := s.server.VolumeContent(incustest.DefaultPool, "web-0-data"); !strings.HasPrefix(content, "spoiled") {
			t.Fatalf("the volume contains %q, want data that 2.0.0 has damaged", content)
		}
		s.toPool(true)
		s.must(s.upgrade("1.1.0"))
		s.expectMoved("afterwards")
	}, incustest.WithPool("other", "btrfs"))
}

func TestUpdateAfterInterruptedMoveCanRollBack(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.killAfterStart("1.1.0")
		s.toPool(false)
		s.fails(s.upgrade("2.0.0")).as(rollout.ErrRolledBack)
		if content, _ := s.server.VolumeContent(incustest.DefaultPool, "web-0-data"); content != "precious" {
			t.Errorf("after the rollback the volume contains %q, want precious", content)
		}
		if _, err := s.upgrade("1.0.0"); err != nil { // also deletes the copy that the first run made
			t.Fatal(err)
		}
		s.checkData("afterwards")
	})
}

func TestResumedInstanceGetsNewLimits(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
		s.mustCreate()
		s.killAfterStart("1.1.0")
		s.desired.App.Limits = map[string]string{"limits.memory": "64MiB"}
		s.must(s.upgrade("1.0.0"))
		if i, _ := s.server.Instance("web"); i.Config["limits.memory"] != "64MiB" || !i.Running() {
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
		"blue-green": {func(*sim) {}, simNew},
		"recreate":   {(*sim).exclusive, "web active 1.1.0 Running → nothing"},
		"fixed name": {(*sim).machine, "web active 1.1.0 Running → nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				tc.kind(s)
				s.mustCreate()
				s.server.ForgetNth(0, incustest.Mutating)
				s.must(s.upgrade("1.1.0"))
				s.expect("afterwards", tc.want)
			})
		})
	}
}

func TestForgottenFailedOperationIsAnError(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.mustCreate()
		start := incustest.To(http.MethodPut, "/1.0/instances/web-g1/state")
		s.server.FailOperation(0, start, "it failed")
		s.server.ForgetNth(0, start)
		_, err := s.upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, incus.ErrForgotten) {
			t.Errorf("want a rollback because of an unknown outcome, got: %v", err)
		}
		if i, _ := s.server.Instance("web-g0"); !i.Running() || i.Config[app.KeyPhase] != string(app.Active) {
			t.Errorf("web-g0 is %s and %s, want it active and running", i.Config[app.KeyPhase], i.Status)
		}
	})
}

func (s *sim) expectContent(volume, want string) {
	s.t.Helper()
	if got, _ := s.server.VolumeContent("default", volume); got != want {
		s.t.Errorf("volume %s contains %q, want %q", volume, got, want)
	}
}

// TestReplicaRemovedDuringRecreateKeepsPreviousData kills the recreate update of a replica, then removes the replica and adds it
// again. The volume must have the data from before the update.
func TestReplicaRemovedDuringRecreateKeepsPreviousData(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.desired.Endpoint, s.desired.Rollout.AllowDowntime = nil, true
		s.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
		s.mustCreate()
		_ = s.server.SetVolumeContent("default", "web-1-data", "precious")
		s.server.Kill(1, promotionOf("web-1"), false)
		s.killed(s.upgrade("1.1.0"))
		s.expect("after the kill", "web-0 active 1.1.0 Running; web-1 candidate 1.1.0 Running; web-1-g0 active 1.0.0 Stopped → nothing")
		_ = s.server.SetVolumeContent("default", "web-1-data", "spoiled by the candidate")
		for _, replicas := range []int{1, 2} {
			s.scaled(replicas)
			s.must(s.upgrade("1.1.0"))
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
				_ = s.server.SetVolumeContent("default", s.volume(), "spoiled by the candidate of the killed run")
				s.data = ""
				s.desired.App.Volumes = []renderer.Volume{{Name: "other", Path: "/other"}}
				_, _ = s.upgrade(version)
				s.expect("afterwards", want)
				s.expectContent(s.volume(), "before")
			})
		})
	}
}

// TestAppThatIsNoLongerExclusiveResumesOldInstance kills a recreate update and then removes the exclusive resources from the
// configuration. The old instance must be started again before a new one is created.
func TestAppThatIsNoLongerExclusiveResumesOldInstance(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		s.data = ""
		_ = s.server.SetVolumeContent("default", "web-0-data", "spoiled by the candidate")
		s.desired.App.Volumes, s.desired.App.Devices = nil, nil
		_, err := s.upgrade("2.0.0")
		if s.has() != "web-g0 active 1.0.0 Running → nothing" {
			t.Errorf("got %s, want only web-g0, running; the upgrade ended with: %v", s.has(), err)
		}
	})
}

// createWithNewSecret kills a create between the health gate and the promotion, corrects the secret without changing its
// version, and creates again. It returns the plan and the secret in the instance.
func (s *sim) createWithNewSecret(first string) (plan plan.Plan, secret string) {
	s.t.Helper()
	s.desired.App.Secrets, s.desired.App.SecretsVersion = map[string]string{"token": "mistyped"}, "1"
	s.server.Kill(1, patchOf(first), false)
	s.killed(s.create())
	s.desired.App.Secrets = map[string]string{"token": "right"}
	result := s.must(s.create())
	got, _, _ := s.server.File(first, renderer.SecretsPath+"token")
	return result.Plan, string(got)
}

func TestCandidateWithSecretsIsReplaced(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		plan, secret := s.createWithNewSecret("web-g0")
		if secret != "right" {
			t.Errorf("the instance has the secret %q, want the corrected one", secret)
		}
		if steps := plan.Steps(); !slices.Equal(steps, []string{"delete web-g0, left over from an earlier apply", "create web-g0"}) {
			t.Errorf("unexpected plan: %q", steps)
		}
	})
}

func TestCandidateWithVolumesKeepsItsSecrets(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.exclusive()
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
		s.must(s.upgrade("1.0.0"))
		s.server.FailOperation(1, incustest.To(http.MethodDelete, "/1.0/instances/*"), `Instance is busy running a "stop" operation`)
		if _, err := s.destroy(); err != nil {
			t.Fatal(err)
		}
	})
}
