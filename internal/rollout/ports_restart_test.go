package rollout_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// afterARestart runs a test for each strategy, with an instance that has a port and that Incus has just restarted after a crash.
func afterARestart(t *testing.T, test func(t *testing.T, s *sim, name string)) {
	t.Helper()
	for strategy, prepare := range map[string]func(*sim){"blue-green": func(*sim) {}, "recreate": (*sim).Exclusive} {
		t.Run(strategy, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				prepare(s)
				s.Desired.App.Config = map[string]string{renderer.RestartKey: "true"}
				s.publish("80:8080")
				s.MustCreate()
				name := s.Names()[0]
				must(t, s.Server.Edit(name, func(i *incus.Instance) { i.Config[app.KeyStarted] = strconv.FormatInt(i.LastUsedAt.Unix(), 10) }))

				s.Server.Crash(name)
				time.Sleep(2 * incustest.RestartTime)
				test(t, s, name)
			}, incustest.WithDynamicNAT())
		})
	}
}

// expectServingWithRestarts checks that the App's only instance runs the version, has the port, and would be restarted after a crash.
func (s *sim) expectServingWithRestarts(version string, port int) {
	s.T.Helper()
	all := s.Server.Instances()
	if len(all) != 1 || !all[0].Running() || all[0].Config[app.KeyVersion] != version {
		s.T.Fatalf("got %s, want one running instance of %s", s.Has(), version)
	}

	i := all[0]
	s.leadsTo("in the end", port, i.Name)
	if i.Config[renderer.RestartKey] != "true" || i.Config[app.KeyRestartsOff] != "" {
		s.T.Errorf("the restarts of %s are still paused: %v", i.Name, i.Config)
	}
}

// updateInACrashLoop crashes an instance at each request until it has lost its relay, which must not happen during a restart.
func updateInACrashLoop(t *testing.T, s *sim, name string) {
	t.Helper()
	isRelay := func(d map[string]string) bool { return d["type"] == "proxy" && !app.IsTrue(d["nat"]) }
	crashLoop := true
	var restarted time.Time
	s.Server.Meanwhile(0, incustest.Any, func(context.Context) bool {
		i, _ := s.Server.Instance(name)
		switch {
		case !crashLoop:
		case !slices.ContainsFunc(slices.Collect(maps.Values(i.Devices)), isRelay):
			crashLoop = false
			if restarted.IsZero() || !time.Now().After(restarted) {
				t.Errorf("%s has lost its relay during a restart, or has never crashed", name)
			}
		case i.Running() && i.Config[renderer.RestartKey] == "true":
			s.Server.Crash(name)
			restarted = time.Now().Add(incustest.RestartTime)
		}
		return true
	})

	s.Must(s.Upgrade("1.1.0"))
	s.expectServingWithRestarts("1.1.0", 80)
}

// Incus would start the devices all the same, and never stop them.
func TestPortsDoNotCloseDuringARestart(t *testing.T) {
	afterARestart(t, updateInACrashLoop)
}

func TestPortsDoNotCloseDuringARestartOfAnInstanceWithoutALog(t *testing.T) {
	afterARestart(t, func(t *testing.T, s *sim, name string) {
		must(t, s.Server.Edit(name, func(i *incus.Instance) { delete(i.Config, app.KeyStarted) }))
		updateInACrashLoop(t, s, name)
	})
}

// crashWhileThePortChanges moves the port to 81, and crashes the instance while its restarts are paused.
func (s *sim) crashWhileThePortChanges(name string) rollout.Result {
	s.T.Helper()
	crashed := false
	s.Server.Meanwhile(0, incustest.Any, func(context.Context) bool {
		if i, _ := s.Server.Instance(name); i.Config[app.KeyRestartsOff] != "" {
			s.Server.Crash(name)
			crashed = true
		}
		return true
	})

	s.publish("81:8080")
	result := s.Must(s.Upgrade("1.0.0"))
	if !crashed {
		s.T.Error("the restarts were never paused")
	}
	return result
}

func TestInstanceThatCrashesWhileItsPortClosesRunsAgain(t *testing.T) {
	afterARestart(t, func(t *testing.T, s *sim, name string) {
		if warnings := s.crashWhileThePortChanges(name).Warnings; len(warnings) > 0 {
			t.Errorf("got the warnings %v", warnings)
		}
		s.expectServingWithRestarts("1.0.0", 81)
	})
}

func TestApplyWarnsIfAnInstanceStaysStoppedAfterItsPortCloses(t *testing.T) {
	afterARestart(t, func(t *testing.T, s *sim, name string) {
		start := s.Server.OnStart
		s.Server.OnStart = func(incus.Instance) error { return errors.New("no space left") }
		warnings := s.crashWhileThePortChanges(name).Warnings
		if len(warnings) != 1 || !strings.Contains(warnings[0].Text, name) || !strings.Contains(warnings[0].Text, "no space left") {
			t.Errorf("got %v, want one warning with the instance and the cause", warnings)
		}

		s.Server.OnStart = start
		s.Must(s.Upgrade("1.0.0"))
		s.expectServingWithRestarts("1.0.0", 81)
	})
}

func TestRestartsResumeAfterAKillWhilePortsClose(t *testing.T) {
	for what, change := range map[string]struct {
		port, version, next string
		want                error
	}{
		"another port": {"81:8080", "1.0.0", "1.0.0", nil},
		"an update":    {"80:8080", "1.1.0", "1.1.0", nil},
		"a rollback":   {"80:8080", "1.2.0", "1.0.0", rollout.ErrRolledBack},
	} {
		t.Run(what, func(t *testing.T) {
			afterARestart(t, func(t *testing.T, s *sim, name string) {
				s.failsAfterPromotion("0")
				s.afterEachWrite(5, func(write int) bool {
					must(t, s.Server.Edit(name, func(i *incus.Instance) { i.LastUsedAt = time.Now() })) // the clock goes on between two kills
					s.publish(change.port)
					s.Server.Kill(write, incustest.Mutating, true)
					_, err := s.Upgrade(change.version)
					killed := s.Server.Killed()
					s.Server.Revive()
					if !killed && !errors.Is(err, change.want) {
						t.Errorf("without a kill, the apply ended with %v, want %v", err, change.want)
					}

					s.publish("80:8080")
					s.Must(s.Upgrade(change.next))
					s.expectServingWithRestarts(change.next, 80)
					return killed
				})
			})
		})
	}
}
