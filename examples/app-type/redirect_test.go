package redirect

import (
	"errors"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

var params = map[string]any{"hosts": map[string]any{"old.example.net": "https://new.example.net"}}

func TestHostsAreRequired(t *testing.T) {
	if problems := renderertest.Problems(Renderer{}, nil, nil); len(problems) != 1 || !strings.Contains(problems[0].Error(), "hosts") {
		t.Errorf("got %v", problems)
	}
}

func TestAClosedPortIsUnhealthy(t *testing.T) {
	closed := errors.New("connection refused")
	look := &renderertest.Prober{Answers: map[string]error{"TCP :80": closed}}
	if err := (Renderer{}).Healthy(t.Context(), look, renderertest.App(t, Renderer{}, params), renderer.Target{}); !errors.Is(err, closed) {
		t.Errorf("got %v", err)
	}
}

func TestReloadWritesOnlyWhatCaddyAccepts(t *testing.T) {
	a := renderertest.App(t, Renderer{}, params)
	spec := renderertest.Desired(t, Renderer{}, a)
	for exitCode, accepts := range map[int]bool{0: true, 1: false} {
		machine := renderertest.NewMachine(t)
		machine.Programs["caddy"] = func([]string) incus.ExecResult { return incus.ExecResult{ExitCode: exitCode} }

		err := Renderer{}.Reload(t.Context(), machine, a, "links-0", spec)
		isWritten := strings.Contains(machine.Read(t, "/etc/caddy/Caddyfile"), `redir "https://new.example.net{uri}"`)
		if (err == nil) != accepts || isWritten != accepts {
			t.Errorf("after the exit code %d, the file is written: %t; the error is %v", exitCode, isWritten, err)
		}
	}
}
