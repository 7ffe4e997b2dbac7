package rollout_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

func TestFailedGateShowsTimeLeftChecksAndConsole(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.Rollout.HealthyDeadline = 14 * time.Second
		s.Unhealthy("web-1-g1")
		s.Server.OnConsole = func(string) string { return "[\x1b[0;1;31mFAILED\x1b[0m] web.service\r\n" }
		var waits []string
		s.Log = func(ctx context.Context, message string, _ map[string]any) {
			if line, _, found := strings.Cut(message, " left: "); found && strings.HasPrefix(line, "web-1-g1") {
				waits = append(waits, rollout.LogPrefix(ctx)+line)
			}
		}
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack,
			"Last health checks of web-1-g1:", " checks failed: connection refused", "Last output of web-1-g1:\n[FAILED] web.service\n")
		const waiting = "web, replica 2 of 2: web-1-g1 is not healthy yet, "
		if want := []string{waiting + "9s", waiting + "4s"}; !slices.Equal(waits, want) {
			t.Errorf("logged %q, want %q", waits, want)
		}
	})
}

func TestOutputIsReadAgainIfARestartHasEmptiedTheConsole(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		reads := 0
		s.Server.OnConsole = func(string) string {
			if reads++; reads == 1 {
				return ""
			}
			return "the schema is too new"
		}
		if got := s.Engine.Instances().LastOutput(t.Context(), "web-g0", false); got != "the schema is too new" {
			t.Errorf("the output is %q", got)
		}

		// While the launcher delays a restart, only the log has what the program has printed.
		const pause = launcher.PauseNotice + "7s\r\n"
		s.Server.OnConsole = func(string) string { return pause }
		log := map[string]string{"type": "none"}
		if err := s.Server.Edit("web-g0", func(i *incus.Instance) { i.Devices[app.LogDevice] = log }); err != nil {
			t.Fatal(err)
		}
		for n, text := range []string{"an earlier start", pause + "the table is missing", pause} {
			s.Server.Append("web-g0", fmt.Sprint(launcher.LogFolder, "/", 100+n, launcher.RunSuffix(0, "1.0.0")), text)
		}
		if got := s.Engine.Instances().LastOutput(t.Context(), "web-g0", false); !strings.HasSuffix(got, "the table is missing") {
			t.Errorf("the output during a pause is %q", got)
		}

		s.Server.Append("web-g0", launcher.LogFolder+"/103"+launcher.RunSuffix(0, "1.0.0"), "the cause\na later line")
		for console, want := range map[string]string{
			"a later line":            "the cause\na later line", // after a read of the console
			"no space left on device": "no space left on device", // which the log lacks for the same reason
		} {
			s.Server.OnConsole = func(string) string { return console }
			if got := s.Engine.Instances().LastOutput(t.Context(), "web-g0", false); got != want {
				t.Errorf("with %q on the console, the output is %q", console, got)
			}
		}
	})
}
