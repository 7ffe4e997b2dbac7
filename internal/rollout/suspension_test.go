package rollout_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

const autostart = "boot.autostart"

// autostarts are the settings that decide whether a server starts an App's instances at boot.
var autostarts = map[string]func(s *sim){
	"autostart true": func(s *sim) { s.Desired.App.Config = map[string]string{autostart: "true"} },
	"autostart true in a profile": func(s *sim) {
		profile, etag, err := s.Incus.(*incus.Client).GetProfile(s.T.Context(), "default")
		if err == nil {
			profile.Config = map[string]string{autostart: "true"}
			err = s.Incus.(*incus.Client).UpdateProfile(s.T.Context(), "default", *profile, etag)
		}
		must(s.T, err)
	},
	"autostart unset": func(*sim) {},
	"autostart false": func(s *sim) { s.Desired.App.Config = map[string]string{autostart: "false"} },
}

// startsAtBoot returns the instances with the App's volume that a restarted server would start. Incus 6.0 starts an instance if
// boot.autostart is true, or if that setting is unset and the instance was running before the restart.
func (s *sim) startsAtBoot() []string {
	s.T.Helper()
	all, err := s.Server.Client(s.T).GetInstances(s.T.Context(), incus.InstancesFilter{})
	must(s.T, err)
	var names []string
	for _, i := range all {
		start := i.ExpandedConfig[autostart] == "true" || i.ExpandedConfig[autostart] == "" && i.Config["volatile.last_state.power"] == "RUNNING"
		if i.Devices["data"] != nil && (start || i.Running()) {
			names = append(names, i.Name)
		}
	}
	slices.Sort(names)
	return names
}

// expectAutostart checks that each instance has the configured value of boot.autostart, and is not tagged as suspended.
func (s *sim) expectAutostart(what string) {
	s.T.Helper()
	for _, name := range s.Names() {
		i, _ := s.Server.Instance(name)
		if got, want := i.Config[autostart], s.Desired.App.Config[autostart]; got != want {
			s.T.Errorf("%s: %s has %s = %q, want %q", what, name, autostart, got, want)
		}
		if i.Config[app.KeySuspension] != "" {
			s.T.Errorf("%s: %s is still tagged as suspended", what, name)
		}
	}
}

// TestServerRestartNeverStartsTwoWriters kills recreate updates, successful and failing, at each API call that changes
// something. If the server restarts at that time, it must start only one of the two instances that use the volume.
func TestServerRestartNeverStartsTwoWriters(t *testing.T) {
	extensions := map[string][]string{"2.0.0": {"instance_protection_start"}}
	for name, set := range autostarts {
		for _, version := range []string{"1.1.0", "2.0.0"} {
			for machine, prepare := range map[string]func(*sim){"": (*sim).Exclusive, ", a machine": (*sim).ExclusiveMachine, ", without an address": func(s *sim) {
				s.Exclusive()
				s.Desired.App.Devices = nil
			}} {
				t.Run(name+", to "+version+machine, func(t *testing.T) {
					t.Parallel()
					bubble(t, 1, func(_ *testing.T, s *sim) {
						prepare(s)
						set(s)
						s.MustCreate()
						s.afterEachWrite(31, func(write int) bool { return s.bootsOneWriter(write, version) })
					}, incustest.WithExtensions(extensions[version]...))
				})
			}
		}
	}
}

func (s *sim) bootsOneWriter(write int, version string) (killed bool) {
	s.Server.Kill(write, incustest.Mutating, true)
	_, _ = s.Upgrade(version)
	killed = s.Server.Killed()
	s.Server.Revive()
	if boots := s.startsAtBoot(); len(boots) > 1 {
		s.T.Errorf("with %s, a restarted server would start %v", s.Has(), boots)
	}

	s.Must(s.Upgrade("1.2.0"))
	s.expectAutostart("after the next update")
	if result := s.Must(s.Upgrade("1.2.0")); !result.Plan.Empty() {
		s.T.Errorf("after the next update, the plan is %v, want none", result.Plan.Describe())
	}
	return killed
}

// TestSuspendedInstanceGetsItsSettingsBack suspends the old instance during a recreate update. Then a rollback, the next apply or
// the user makes the instance serve again.
func TestSuspendedInstanceGetsItsSettingsBack(t *testing.T) {
	for name, set := range autostarts {
		for way, back := range map[string]func(s *sim){
			"the update fails": func(s *sim) {
				s.Exclusive()
				s.MustCreate()
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
			},
			"the next apply restores it": func(s *sim) {
				s.killDuringGate()
				s.Data = "before"
			},
			"started by hand": func(s *sim) {
				s.killDuringGate()
				s.byHand("web", "stop")
				s.Server.Remove("web")
				s.byHand("web-g0", "start")
			},
			"started by hand, then stopped": func(s *sim) {
				s.killDuringGate()
				s.byHand("web", "stop")
				s.Server.Remove("web")
				s.byHand("web-g0", "start")
				s.byHand("web-g0", "stop")
			},
		} {
			t.Run(name+", "+way, func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					set(s)
					back(s)
					s.Must(s.Upgrade("1.0.0"))
					name := "web"
					if way == "started by hand" {
						name = "web-g0" // Incus can't rename a running instance
					}
					s.Expect("afterwards", name+" active 1.0.0 Running → nothing")
					s.expectAutostart("afterwards")
					result, err := s.Upgrade("1.0.0")
					if err != nil || !result.Plan.Empty() {
						t.Errorf("the plan is %v (%v), want none", result.Plan.Describe(), err)
					}
				})
			})
		}
	}
}

// TestSuspendedInstanceIsProtectedFromStart kills a recreate update on Incus 7.0. Until the next apply, Incus must refuse to start
// the old instance, because the new one uses its volume.
func TestSuspendedInstanceIsProtectedFromStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1, incustest.WithExtensions("instance_protection_start"))
		s.killDuringGate()
		op, err := s.Incus.UpdateInstanceState(t.Context(), "web-g0", incus.InstanceStatePut{Action: "start"})
		if err == nil {
			err = op.Wait(t.Context())
		}
		if err == nil || !strings.Contains(err.Error(), "startup protection") {
			t.Errorf("the start of the old instance returned %v, want a refusal", err)
		}
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("afterwards", "web active 1.0.0 Running → nothing")
		if i, _ := s.Server.Instance("web"); i.Config["security.protection.start"] != "" {
			t.Error("web is still protected")
		}
		if result, err := s.Upgrade("1.0.0"); err != nil || !result.Plan.Empty() {
			t.Errorf("the plan is %v (%v), want none", result.Plan.Describe(), err)
		}
	})
}

// keepsCloudInitID checks that an instance has the same ID for cloud-init before and after a change.
func (s *sim) keepsCloudInitID(change func()) {
	s.T.Helper()
	const key = "volatile.cloud-init.instance-id"
	before, _ := s.Server.Instance("web")
	change()
	after, _ := s.Server.Instance("web")
	if before.Config[key] == "" || after.Config[key] != before.Config[key] {
		s.T.Errorf("%s was %q, and is %q now", key, before.Config[key], after.Config[key])
	}
}

// TestRollbackKeepsCloudInitID rolls back an instance with a fixed name. If its ID changed, cloud-init would run its commands again on
// existing data.
func TestRollbackKeepsCloudInitID(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.ExclusiveMachine()
		s.MustCreate()
		s.keepsCloudInitID(func() { s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion) })
	})
}

// TestKilledRenameKeepsCloudInitID kills an update right after the server has renamed the old instance. A rename changes the instance
// ID that cloud-init sees. The next apply must start the old instance with its original ID.
func TestKilledRenameKeepsCloudInitID(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.keepsCloudInitID(func() {
			s.Server.Kill(1, incustest.To(http.MethodPost, "/1.0/instances/web"), true)
			s.Killed(s.Upgrade("1.1.0"))
			s.Must(s.Upgrade("1.0.0"))
		})
	})
}

// TestResumedInstanceIsNotReplacedLater kills an update. The next apply resumes the old instance, with a configuration that now
// explicitly sets the volume's current pool. The plan after that must be empty.
func TestResumedInstanceIsNotReplacedLater(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		former := s.Desired
		former.App.Volumes = slices.Clone(former.App.Volumes)
		s.Desired.Prior.Config = &former.DesiredState
		s.toPool(false)
		s.Must(s.Upgrade("1.0.0"))
		s.Desired.Prior.Config = nil
		if result, err := s.Upgrade("1.0.0"); err != nil || !result.Plan.Empty() {
			t.Errorf("the plan is %v (%v), want none", result.Plan.Describe(), err)
		}
	})
}

func TestSuspensionIsNotDrift(t *testing.T) {
	for name, set := range autostarts {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				set(s)
				s.killDuringGate()
				rendered, err := plan.RenderChange(rollouttest.FakeType{}, s.Desired)
				must(t, err)
				o, err := s.Observe(t.Context(), "web", inventory.App{})
				must(t, err)
				plan.FindDrift(o, rendered)
				for _, key := range o.Replicas["0"].Active.Drift {
					if key == autostart {
						t.Errorf("%s is reported as drift", key)
					}
				}
			})
		})
	}
}

func TestManualChangeOfSuspendedInstanceIsKept(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.killDuringGate()
		must(t, s.Server.Edit("web-g0", func(i *incus.Instance) { i.Config[autostart] = "true" }))
		s.Must(s.Upgrade("1.0.0"))
		if i, _ := s.Server.Instance("web"); i.Config[autostart] != "true" {
			t.Errorf("%s is %q, want the manual change to true", autostart, i.Config[autostart])
		}
	})
}

// TestUndeletableCandidateDoesNotStartAtBoot simulates a server that crashes while it creates the new instance, which remains
// incomplete.
func TestUndeletableCandidateDoesNotStartAtBoot(t *testing.T) {
	for name, set := range autostarts {
		for strategy, prepare := range map[string]func(*sim){"blue-green": func(*sim) {}, "recreate": (*sim).Exclusive} {
			t.Run(name+", "+strategy, func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					prepare(s)
					set(s)
					s.MustCreate()
					old := s.Names()[0]
					s.Server.HalfMakeNth(1, incustest.To(http.MethodPost, "/1.0/instances"))
					s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRollbackFailed)
					if i, there := s.Server.Instance("web-g1"); !there || i.Config[autostart] != "false" {
						t.Errorf("web-g1 has %s = %q (exists: %t), want false", autostart, i.Config[autostart], there)
					}
					if i, _ := s.Server.Instance(old); i.Config[autostart] != s.Desired.App.Config[autostart] {
						t.Errorf("%s has %s = %q, want the configured value", old, autostart, i.Config[autostart])
					}
				})
			})
		}
	}
}
