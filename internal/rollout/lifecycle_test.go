package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// bootKeys returns the boot.* keys that are in force for an instance, as "autorestart=true stop.priority=1".
func (s *sim) bootKeys(name string) string {
	i, _ := s.Server.Instance(name)
	var all []string
	for _, key := range slices.Sorted(maps.Keys(i.ExpandedConfig)) {
		if short, ok := strings.CutPrefix(key, "boot."); ok {
			all = append(all, short+"="+i.ExpandedConfig[key])
		}
	}
	return strings.Join(all, " ")
}

func (s *sim) expectBootKeys(name, want string) {
	s.T.Helper()
	if got := s.bootKeys(name); got != want {
		s.T.Errorf("%s has %q, want %q", name, got, want)
	}
}

func (s *sim) setProfileKey(key, value string) {
	client := s.Server.Client(s.T)
	profile, etag, err := client.GetProfile(s.T.Context(), "default")
	must(s.T, err)
	profile.Config = map[string]string{key: value}
	must(s.T, client.UpdateProfile(s.T.Context(), "default", *profile, etag))
}

// reconfigure applies a changed configuration, and checks that a second apply finds nothing to do or to warn about.
func (s *sim) reconfigure(change func(a *renderer.App)) rollout.Result {
	s.T.Helper()
	before := s.Desired
	change(&s.Desired.App)
	want := s.Desired
	want.Prior.Config = &before.DesiredState
	result := s.Must(s.Apply(s.Context(), rollouttest.ToUpdate(want)))
	again := s.Must(s.Apply(s.Context(), rollouttest.ToUpdate(s.Desired)))
	if !again.Plan.Empty() || slices.ContainsFunc(again.App.Instances(), func(i *inventory.Instance) bool { return len(i.Added) > 0 }) {
		s.T.Errorf("the second apply has the steps %v, or finds added keys: %+v", again.Plan.Describe(), again.App.Instances()[0].Added)
	}
	return result
}

// crashesAfter makes each instance of a version crash some time after each start, until the test ends.
func (s *sim) crashesAfter(version string, after time.Duration) {
	starts := s.Server.OnStart
	s.Server.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyVersion] == version {
			timer := time.AfterFunc(after, func() {
				if now, _ := s.Server.Instance(i.Name); now.Config[app.KeyVersion] == version {
					s.Server.Crash(i.Name)
				}
			})
			s.T.Cleanup(func() { timer.Stop() })
		}
		return starts(i)
	}
}

func warningsTitled(result rollout.Result, title string) app.Warnings {
	return slices.DeleteFunc(slices.Clone(result.Warnings), func(w app.Warning) bool { return w.Title != title })
}

func TestCrashedInstanceIsRestartedUnlessTheUserSaysOtherwise(t *testing.T) {
	for name, c := range map[string]struct {
		set      func(s *sim)
		restarts bool
	}{
		"default":  {func(*sim) {}, true},
		"argument": {func(s *sim) { s.Desired.App.Lifecycle.Restart = new(false) }, false},
		"config":   {func(s *sim) { s.Desired.App.Config = map[string]string{renderer.RestartKey: "false"} }, false},
		"profile":  {func(s *sim) { s.setProfileKey(renderer.RestartKey, "false") }, false},
		"argument and profile": {func(s *sim) {
			s.setProfileKey(renderer.RestartKey, "false")
			s.Desired.App.Lifecycle.Restart = new(true)
		}, true},
	} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			c.set(s)
			s.MustCreate()
			s.reconfigure(func(a *renderer.App) { a.Description = "changed in place" })
			s.Server.Crash("web-g0")
			time.Sleep(2 * incustest.RestartTime)
			if i, _ := s.Server.Instance("web-g0"); i.Running() != c.restarts {
				t.Errorf("%s: after a crash, the instance is %s", name, i.Status)
			}
		})
	}
}

func TestServerWithoutRestartsRefusesOnlyTheArgument(t *testing.T) {
	bubble(t, 1, func(_ *testing.T, s *sim) {
		s.MustCreate()
		s.Must(s.Upgrade("1.1.0"))
		s.Desired.App.Lifecycle.Restart = new(true)
		s.Fails(s.Upgrade("1.1.0")).As(inventory.ErrRefused, "never restarts instances")
	}, incustest.WithoutExtensions("instance_auto_restart"))
}

func TestBootSettingsChangeInPlace(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Config = map[string]string{renderer.RestartKey: "true", inventory.StartPriorityKey: "10"}
		s.MustCreate()
		for _, step := range []struct {
			lifecycle renderer.Lifecycle
			config    map[string]string
			want      string
		}{
			{want: "autorestart=true"},
			{renderer.Lifecycle{Restart: new(false), StopTimeout: 2 * time.Minute}, nil, "autorestart=false host_shutdown_timeout=120"},
			{renderer.Lifecycle{StopTimeout: time.Minute}, map[string]string{inventory.ShutdownTimeoutKey: "5"}, "autorestart=true host_shutdown_timeout=5"},
			{renderer.Lifecycle{StopTimeout: time.Minute}, nil, "autorestart=true host_shutdown_timeout=60"},
			{want: "autorestart=true"},
		} {
			result := s.reconfigure(func(a *renderer.App) { a.Lifecycle, a.Config = step.lifecycle, step.config })
			if result.Plan.Strategy != plan.InPlace {
				t.Errorf("the strategy is %s", result.Plan.Strategy)
			}
			s.expectBootKeys("web-g0", step.want)
		}
	})
}

func TestInstanceWithoutTheDefaultsPlansNoChange(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		must(t, s.Server.Edit("web-g0", func(i *incus.Instance) { delete(i.Config, renderer.RestartKey) }))
		if result := s.Must(s.Upgrade("1.0.0")); !result.Plan.Empty() {
			t.Errorf("the plan is %v", result.Plan.Describe())
		}
		s.Must(s.Upgrade("1.1.0"))
		s.expectBootKeys("web-g1", "autorestart=true")
	})
}

func TestCandidateIsNeitherRestartedNorStartedAtBoot(t *testing.T) {
	bubble(t, 1, func(_ *testing.T, s *sim) {
		s.setProfileKey(renderer.RestartKey, "true")
		s.Desired.App.Config = map[string]string{autostart: "true"}
		s.MustCreate()
		s.Server.Meanwhile(1, incustest.To(http.MethodPatch, "/1.0/instances/web-g1"), func(context.Context) bool {
			s.expectBootKeys("web-g1", "autorestart=false autostart=false")
			return true
		})
		s.Must(s.Upgrade("1.1.0"))
		s.expectBootKeys("web-g1", "autorestart=true autostart=true")
	})
}

// TestRestartBetweenTwoChecksIsAFailure restarts an instance so quickly that each health check passes.
func TestRestartBetweenTwoChecksIsAFailure(t *testing.T) {
	for name, prepare := range map[string]func(*sim){
		"stateless": func(*sim) {},
		"stateful":  (*sim).Exclusive,
		"quorum": func(s *sim) {
			s.Desired.App.Type = s.Quorum.Type().Name
			s.Desired.Replicas.Count = 3
			s.Desired.App.Replicas = 3
		},
	} {
		for after, kind := range map[time.Duration]error{3 * time.Second: rollout.ErrGate, 7 * time.Second: rollout.ErrSettle} {
			t.Run(fmt.Sprint(name, " after ", after), func(t *testing.T) {
				bubble(t, 1, func(t *testing.T, s *sim) {
					prepare(s)
					s.Desired.Rollout.SettleTime = 20 * time.Second
					s.MustCreate()
					s.Fill("data")
					before := s.Has()
					s.Health = func(name, version string, age time.Duration) error {
						if version == "2.0.0" && age >= after {
							must(t, s.Server.Edit(name, func(i *incus.Instance) { i.LastUsedAt = time.Now() }))
						}
						return nil
					}
					s.Fails(s.Upgrade("2.0.0")).As(kind, "was restarted after it had become healthy")
					s.Expect("after the rollback", before)
					s.CheckData("after the rollback")
				})
			})
		}
	}
}

func TestVersionThatCrashesAfterItsPromotionIsRolledBack(t *testing.T) {
	for after := 4500 * time.Millisecond; after < 9*time.Second; after += 400 * time.Millisecond {
		bubble(t, 1, func(_ *testing.T, s *sim) {
			s.Exclusive()
			s.Desired.Rollout.SettleTime = 10 * time.Second
			s.Health = func(string, string, time.Duration) error { return nil }
			s.crashesAfter("2.0.0", after)
			s.MustCreate()
			s.Fill("data")
			s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, "the main process of web exited")
			s.CheckData("after the rollback")
			s.expectBootKeys("web", "autorestart=true")
		})
	}
}

// TestAppInACrashLoopCanBeUpdatedAndDestroyed begins at each point of the loop.
func TestAppInACrashLoopCanBeUpdatedAndDestroyed(t *testing.T) {
	for wait := time.Duration(0); wait < 4*time.Second; wait += 300 * time.Millisecond {
		for _, destroys := range []bool{false, true} {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.MustCreate()
				s.crashesAfter("1.0.0", 2*time.Second)
				s.Server.Crash("web")
				time.Sleep(wait)
				want := "web active 1.1.0 Running → nothing"
				if destroys {
					want = " → nothing"
					s.Must(s.DestroyApp())
				} else {
					s.Server.Slow(incustest.To(http.MethodPost, "/1.0/storage-pools/**"), 3*time.Second) // a restart would disturb the snapshot
					s.Must(s.Upgrade("1.1.0"))
				}
				time.Sleep(time.Minute)
				s.Expect(fmt.Sprint("after ", wait), want)
			})
		}
	}
}

func TestRestartsResumeAfterAnInterruptedStop(t *testing.T) {
	bubble(t, 1, func(_ *testing.T, s *sim) {
		s.Exclusive()
		s.MustCreate()
		s.Server.Kill(1, incustest.To(http.MethodPut, "/1.0/instances/web/state"), false)
		s.Killed(s.Upgrade("1.1.0"))
		s.expectBootKeys("web", "autorestart=false")
		s.Must(s.Upgrade("1.0.0"))
		s.expectBootKeys("web", "autorestart=true")
	})
}

func TestForcedStopIsReportedAndStopTimeoutPreventsIt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Server.OnStop = func(_ incus.Instance, how incus.InstanceStatePut) error {
			const needs = 15
			if time.Sleep(time.Duration(min(how.Timeout, needs)) * time.Second); !how.Force && how.Timeout < needs {
				return errors.New(`Failed shutting down instance, status is "Running": context deadline exceeded`)
			}
			return nil
		}
		expect := func(what string, result rollout.Result, want string) {
			t.Helper()
			if got := warningsTitled(result, "Instance killed"); len(got) != min(len(want), 1) || !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("%s: the warnings are %v, want %q", what, got, want)
			}
		}
		s.MustCreate()
		expect("update", s.Must(s.Upgrade("1.1.0")), "web did not stop within 10s and was killed. The data on its volumes")
		expect("destroy", s.Must(s.DestroyApp()), "within 10s")
		s.MustCreate()
		s.Desired.App.Lifecycle.StopTimeout = 10 * time.Minute
		expect("update that sets stop_timeout", s.Must(s.Upgrade("1.1.0")), "")
		expect("destroy with stop_timeout", s.Must(s.DestroyApp()), "")
	})
}

func TestFailedStopRequestDoesNotKill(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Server.OnStop = func(_ incus.Instance, how incus.InstanceStatePut) error {
			if how.Force || how.Timeout == 0 {
				t.Error("the instance was killed")
			}
			return nil
		}
		s.Server.FailOperation(1, incustest.To(http.MethodPut, "/1.0/instances/*/state"), `Instance is busy running a "update" operation`)
		s.Must(s.DestroyApp())
	})
}

func TestBootOrderFollowsUpstreams(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		apply := func(name, version string, fresh bool, upstreams ...string) {
			t.Helper()
			w := s.Proxy(name, upstreams...)
			w.Replicas.Count = 1
			w.App.Replicas = 1
			w.App.Type = "fake"
			w.App.Image = "web/" + version
			w.App.Version = version
			result := s.Must(s.ApplyProxy(w, fresh))
			if i := result.App.Instances()[0]; len(result.Warnings)+len(i.Added)+len(i.Drift) > 0 {
				t.Errorf("%s: warnings %v, added %v, drift %v", name, result.Warnings, i.Added, i.Drift)
			}
		}
		s.Desired.Rollout.HealthyDeadline = time.Minute
		s.Health = func(name, _ string, age time.Duration) error {
			if strings.HasPrefix(name, "db") && age < 20*time.Second+200*time.Millisecond {
				return errors.New("the database system is starting up")
			}
			return nil
		}
		apply("db", "1.0.0", true)
		apply("app", "1.0.0", true, "db")
		s.MustProxy(s.Proxy("edge", "app"))
		s.expectBootKeys("db-g0", "autorestart=true autostart.delay=40")
		s.expectBootKeys("app-g0", "autorestart=true autostart.priority=-1 stop.priority=1")
		s.expectBootKeys("edge-1-g0", "autorestart=true autostart.priority=-2 stop.priority=2")

		apply("disk", "1.0.0", true)
		apply("db", "1.1.0", false, "disk")
		s.expectBootKeys("db-g1", "autorestart=true autostart.delay=40 autostart.priority=-1 stop.priority=1")
		s.expectBootKeys("edge-1-g0", "autorestart=true autostart.priority=-3 stop.priority=3")

		apply("db", "1.1.0", false)
		s.expectBootKeys("disk-g0", "autorestart=true")
		s.expectBootKeys("app-g0", "autorestart=true autostart.priority=-1 stop.priority=1")

		s.Must(s.Destroy(t.Context(), "edge", inventory.App{}))
		s.Must(s.Destroy(t.Context(), "app", inventory.App{}))
		s.expectBootKeys("db-g1", "autorestart=true")
	})
}

func TestBootOrderKeepsWhatTheUserHasSet(t *testing.T) {
	bubble(t, 2, func(_ *testing.T, s *sim) {
		s.setProfileKey(inventory.StartDelayKey, "3")
		s.Desired.App.Config = map[string]string{inventory.StartPriorityKey: "-7", inventory.StopPriorityKey: "20"}
		s.MustCreate()
		w := s.Proxy("app", "web")
		w.App.Type = "fake"
		s.MustProxy(w)
		s.expectBootKeys("web-1-g0", "autorestart=true autostart.delay=3 autostart.priority=-7 stop.priority=20")
		s.expectBootKeys("app-0-g0", "autorestart=true autostart.delay=3 autostart.priority=-8 stop.priority=21")
		s.Desired = w
		s.reconfigure(func(a *renderer.App) { a.Config = map[string]string{inventory.StartPriorityKey: "5"} })
		s.expectBootKeys("app-0-g0", "autorestart=true autostart.delay=3 autostart.priority=5 stop.priority=21")
	})
}

// onlyIPv6 is a renderer.Prober for which version 1.1.0 listens only on IPv6.
type onlyIPv6 struct{ *sim }

func (o onlyIPv6) TCP(ctx context.Context, t renderer.Target, p renderer.TCPProbe) error {
	i, _ := o.Server.Instance(t.Instance)
	if i.Config[app.KeyVersion] == "1.1.0" && !strings.Contains(strings.Join(t.Addresses, " "), ":") {
		return errors.New("connection refused")
	}
	return o.sim.TCP(ctx, t, p)
}

// portedType is a stateless App type that knows its port.
type portedType struct{ rollouttest.FakeType }

func (portedType) Ports(renderer.App) []int { return []int{8080} }

func TestGateChecksTheAddressThatTrafficUses(t *testing.T) {
	for _, traffic := range []string{"the endpoint " + rollouttest.Listen, "other Apps", ""} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			types, err := renderer.NewRegistry(portedType{}, rollouttest.ProxyType{Sim: s.Sim})
			must(t, err)
			s.Types = types
			s.Look = onlyIPv6{s}
			s.Desired.Rollout.DrainTimeout = 0
			s.Server.OnState = func(_ incus.Instance, state *incus.InstanceState) {
				card := state.Network["eth0"]
				card.Addresses = append(card.Addresses, incus.InstanceStateAddress{Family: "inet6", Address: "fd42::1", Scope: "global"})
				state.Network["eth0"] = card
			}
			if !strings.Contains(traffic, "endpoint") {
				s.Desired.Endpoint = nil
			}
			s.MustCreate()
			if traffic == "other Apps" {
				s.MustProxy(s.Proxy("edge", "web"))
			}
			if traffic == "" {
				s.Must(s.Upgrade("1.1.0"))
				return
			}
			s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrGate, "port 8080 accepts connections at fd42::1, but not at 10.99.0.", traffic)
		})
	}
}

func TestUDPClientsAreWarnedOfUnlessTheAddressStays(t *testing.T) {
	for _, recreates := range []bool{false, true} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Desired.Endpoint.Ports[0].Protocol = "udp"
			if recreates {
				s.Desired.App.Volumes, s.Desired.Rollout.AllowDowntime = []renderer.Volume{{Name: "data", Path: "/data"}}, true
				s.MayStop = func(incus.Instance) bool { return true }
			}
			const title = "UDP clients are cut off"
			if got := warningsTitled(s.Must(s.Create()), title); len(got) > 0 {
				t.Errorf("the creation warns: %v", got)
			}
			if got := warningsTitled(s.Must(s.Upgrade("1.1.0")), title); len(got) == 0 != recreates {
				t.Errorf("recreate %t: the warnings are %v", recreates, got)
			}
		})
	}
}

func TestVirtualMachineWithoutHealthCheckMustBoot(t *testing.T) {
	for _, c := range []struct {
		silent          []string // versions whose agent never responds
		fails, unproven bool
	}{{}, {silent: []string{"1.1.0"}, fails: true}, {silent: []string{"1.0.0", "1.1.0"}, unproven: true}} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			types, err := renderer.NewRegistry(machine.Renderer{})
			must(t, err)
			s.Machine()
			for _, version := range []string{"1.0.0", "1.1.0"} {
				s.Server.AddMachineImage("web/"+version, version)
			}
			s.Types = types
			s.Desired.App.Type = machine.TypeName
			s.Desired.App.VM = true
			s.Server.OnState = func(i incus.Instance, state *incus.InstanceState) {
				if slices.Contains(c.silent, i.Config[app.KeyVersion]) || time.Since(i.LastUsedAt) < 6*time.Second {
					state.Processes = -1
				}
			}
			s.MustCreate()
			if c.fails {
				s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "may not have booted")
				s.Expect("after the rollback", "web active 1.0.0 Running → nothing")
			} else if got := warningsTitled(s.Must(s.Upgrade("1.1.0")), "Boot not confirmed"); len(got) > 0 != c.unproven {
				t.Errorf("agents of %v are silent: the warnings are %v", c.silent, got)
			}
		})
	}
}

// noLowLevel is a server whose project forbids low-level settings.
type noLowLevel struct{ rollout.Incus }

func (noLowLevel) GetProject(_ context.Context, name string) (*incus.Project, error) {
	return &incus.Project{Name: name, Config: map[string]string{"restricted": "true"}}, nil
}

func TestRestrictedProjectGetsNoShutdownTimeoutButAWarning(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Incus, s.Desired.App.Lifecycle.StopTimeout = noLowLevel{s.Incus}, time.Minute
		result := s.Must(s.Create())
		s.expectBootKeys("web-g0", "autorestart=true")
		problems, err := s.Preflight(t.Context(), rollout.Planned{Want: s.Desired, Seen: result.App, Plan: result.Plan})
		must(t, err)
		if !slices.ContainsFunc(problems, func(p inventory.Problem) bool { return p.WarningTitle == "Short stop timeout" }) {
			t.Errorf("the plan has the problems %v", problems)
		}
	})
}

func TestCrashOfAnEarlierReplicaRollsAllBack(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.Replicas.Count, s.Desired.App.Replicas = 3, 3
		s.MustCreate()
		before, starts := s.Has(), s.Server.OnStart
		s.Server.OnStart = func(i incus.Instance) error {
			if i.Name == "web-2-g1" {
				s.Server.Crash("web-0-g1")
			}
			return starts(i)
		}
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrSettle, "web-0-g1 has stopped or restarted")
		s.Expect("after the rollback", before)
	})
}

func TestRollbackStartsTheOldInstanceWithoutItsMissingDevice(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Exclusive()
		s.Desired.App.Devices["stick"] = map[string]string{"type": "unix-char", "source": "/dev/gone", "path": "/dev/ttyUSB0"}
		s.MustCreate()
		before := s.Has()
		s.Server.RemoveHostPaths("/dev/gone")
		delete(s.Desired.App.Devices, "stick")
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, "")
		s.Expect("after the rollback", before)
	})
}
