package stacks_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestUpdateGetsASecondStartOnlyIfItsPredecessorNeededOne(t *testing.T) {
	t.Parallel()
	s, exits := NewShop(t), &atomic.Int32{}
	s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == "shop-web" && s.ConfigOf(c.Instance)[app.KeyPhase] == string(app.Candidate) && exits.Add(-1) >= 0 {
			s.Incus.Crash(c.Instance)
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	s.Config["rollout"] = Values{"min_healthy_time": "2s", "settle_time": "1s"}
	exits.Store(3)
	Says(t, s.Apply(s.Config), "Main process exited")
	exits.Store(2)
	s.MustApply(s.Config)
	exits.Store(1)
	s.MustApply(s.Tag("1.1.0"))
	s.MustApply(s.Config)
	exits.Store(1)
	Says(t, s.Apply(With(s.Config, "variables", Values{"PASSWORD": "other"})), "Rolled back", "the main process of shop-web exited")
	s.MustNot("destroy", s.Destroy())
	s.TestResource = s.Stack()
	exits.Store(1)
	Says(t, s.Apply(s.Config), "Main process exited") // on the kept data
}

func TestErrorQuotesTheStartThatHasExitedAndNotTheNextOne(t *testing.T) {
	t.Parallel()
	s, checks := RunningShop(t), &atomic.Int32{}
	s.Config["rollout"] = Values{"min_healthy_time": "5s"}
	s.Incus.OnConsole = func(string) string { return "starting again" }
	s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance != "shop-web" || s.ConfigOf(c.Instance)[app.KeyVersion] != "1.1.0" || checks.Add(1) != 2 {
			return incus.ExecResult{}, nil
		}

		s.Edit(c.Instance, func(i *incus.Instance) {
			i.LastUsedAt = i.LastUsedAt.Add(time.Second)
			i.Devices[app.LogDevice] = map[string]string{"type": "none"} // the simulated server reads only files of the root disk
		})
		suffix := launcher.RunSuffix(1, "1.1.0")
		s.Incus.Append(c.Instance, launcher.LogFolder+"/100"+suffix, "file is not a database")
		s.Incus.Append(c.Instance, launcher.LogFolder+"/101"+suffix, "starting again")
		return incus.ExecResult{}, nil
	}

	Says(t, s.Apply(s.Tag("1.1.0")), "Rolled back", "was restarted after it had become healthy", "file is not a database")
}

func TestTimeoutJustAfterARestartQuotesThePreviousStart(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Incus.OnConsole = func(string) string { return "starting again" }
	writeLogs := sync.OnceFunc(func() {
		s.Edit("shop-web", func(i *incus.Instance) { i.Devices[app.LogDevice] = map[string]string{"type": "none"} })
		for age, output := range map[time.Duration]string{0: "file is not a database", -time.Second: "starting again"} {
			began := s.Clock.Now().Add(-age).Unix()
			s.Incus.Append("shop-web", fmt.Sprint(launcher.LogFolder, "/", began, launcher.RunSuffix(1, "1.1.0")), output)
		}
	})
	s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance != "shop-web" || s.ConfigOf(c.Instance)[app.KeyVersion] != "1.1.0" {
			return incus.ExecResult{}, nil
		}
		writeLogs()
		return incus.ExecResult{ExitCode: 1}, nil
	}

	Says(t, s.Apply(s.Tag("1.1.0")), "Rolled back", "was not ready within", "file is not a database\n(restarted)\nstarting again")
}

func TestRetriesOfAHealthcheckCutNoMigrationShort(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", `services: {web: {image: "registry.example.net/web:${TAG}", healthcheck: {test: [CMD, healthy], retries: 3, interval: 1s}}}`)
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Health check timed out", "not ready within 15s")
	delete(s.Config, "rollout")
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Health check timed out", "used up its retries after 8s")
	s.MustApply(s.Tag("1.0.0"))
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", "not ready within 5m")
}

func TestGuessedPortIsRequiredOnceItHasAnswered(t *testing.T) {
	t.Parallel()
	s, listening := NewShop(t, incustest.WithExtensions("instance_port_forward")), &atomic.Value{}
	s.Write("compose.yaml", `services: {web: {image: "registry.example.net/web:${TAG}", ports: ["8443:443"]}}`)
	s.Incus.OnConnect = func(instance, _ string, _ int) (net.Conn, error) {
		if s.ConfigOf(instance)[app.KeyVersion] != listening.Load() {
			return nil, syscall.ECONNREFUSED
		}
		conn, other := net.Pipe()
		return conn, other.Close()
	}
	Warns(t, s.Apply(s.Tag("1.0.0")), "Port is unused", "port 443")
	s.AppliesWithout(s.Tag("1.1.0"), "Port is unused")
	listening.Store("1.1.0")
	Says(t, s.Apply(s.Tag("1.0.0")), "Rolled back", "443")
}

func TestPlanRefusesAVariableThatLinuxCannotPass(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	config := With(s.Config, "variables", Values{"PASSWORD": strings.Repeat("x", 200_000)})
	Says(t, s.Plan(config).Diagnostics, "Change refused", "shop-web", "the variable DATABASE has 200012 bytes")
}

func TestPlanWarnsOfATimeoutBelowTheHealthyDeadline(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	for r, config := range map[*TestResource]Values{s.TestResource: s.Tag("1.1.0"), s.App(): Web()} {
		config["rollout"] = Values{"healthy_deadline": "2h"}
		if said := Texts(r.Plan(config).Diagnostics); strings.Contains(said, "Timeout is too short") {
			t.Errorf("the default timeout doesn't grow: %s", said)
		}
		Warns(t, r.Plan(With(config, "timeouts", Values{"create": "1h", "update": "1h"})).Diagnostics, "Timeout is too short", "may take 2h", "after 1h")
	}
}
