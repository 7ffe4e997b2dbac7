package caddy

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func site(t *testing.T, config string) renderer.App {
	return renderertest.App(t, Renderer{}, map[string]any{"config": config, "port": 81})
}

func TestConfigurationIsReloadable(t *testing.T) {
	spec, other := renderertest.Desired(t, Renderer{}, site(t, ":81")), renderertest.Desired(t, Renderer{}, site(t, ":81\nrespond hello"))
	if len(spec.Files) != 0 || len(spec.InPlace.Files) != 1 || spec.InPlace.Files[0].Path != Path || spec.InPlace.Files[0].Content != ":81\n" {
		t.Errorf("%+v", spec)
	}
	if spec.ColdHash("", "") != other.ColdHash("", "") || spec.InPlaceHash() == other.InPlaceHash() {
		t.Error("a changed configuration is not updated in place")
	}
}

func TestInvalidParametersAreReported(t *testing.T) {
	cases := map[string]struct {
		params map[string]any
		words  string
	}{
		"no config":    {nil, "is required"},
		"empty config": {map[string]any{"config": " \n"}, "is empty"},
		"port":         {map[string]any{"config": ":80", "port": 0}, "a port number"},
	}
	for name, c := range cases {
		problems := renderertest.Problems(Renderer{}, c.params, nil)
		if len(problems) != 1 || !strings.Contains(problems[0].Detail, c.words) {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

func TestFailedHealthCheckIncludesCaddyError(t *testing.T) {
	const adapt = "caddy adapt --config /etc/caddy/Caddyfile --adapter caddyfile"
	refused := errors.New("connection refused")
	cases := map[string]struct {
		answers  map[string]error
		words    []string // empty if the instance is healthy
		terminal bool
	}{
		"healthy":           {nil, nil, false},
		"not listening":     {map[string]error{"TCP :81": refused}, []string{"connection refused"}, false},
		"invalid Caddyfile": {map[string]error{"TCP :81": refused, adapt: errors.New("exit code 1: Error: Caddyfile:2: unrecognized directive: x")}, []string{"connection refused", "unrecognized directive"}, true},
		"no caddy":          {map[string]error{"TCP :81": refused, adapt: incus.ErrCommandNotFound}, []string{"connection refused", "no caddy command"}, false},
		"stopped":           {map[string]error{"TCP :81": refused, adapt: errors.New("instance is not running")}, []string{"connection refused"}, false},
	}
	for name, c := range cases {
		err := Renderer{}.Healthy(t.Context(), &renderertest.Prober{Answers: c.answers}, site(t, ":81"), renderer.Target{})
		if (err == nil) != (c.words == nil) || errors.Is(err, renderer.ErrTerminal) != c.terminal {
			t.Errorf("%s: %v", name, err)
		}
		for _, words := range c.words {
			if !strings.Contains(err.Error(), words) {
				t.Errorf("%s: %v lacks %q", name, err, words)
			}
		}
	}
	if ports := (Renderer{}).Ports(site(t, ":81")); !slices.Equal(ports, []int{81}) {
		t.Error(ports)
	}
}

func TestRejectedConfigurationIsNotWritten(t *testing.T) {
	m := renderertest.NewMachine(t)
	m.Write(t, Path, "old\n")
	result := incus.ExecResult{ExitCode: 1, Stderr: []byte("{\"level\":\"info\"}\nError: adapting config using caddyfile: -:2: unrecognized directive: nonsense\n")}
	m.Programs["caddy"] = func([]string) incus.ExecResult { return result }
	reload := func() error {
		a := site(t, "new")
		return Renderer{}.Reload(t.Context(), m, a, "web-0-g0", renderertest.Desired(t, Renderer{}, a))
	}
	err := reload()
	if !errors.Is(err, daemon.ErrRefused) || !strings.HasSuffix(err.Error(), "rejected: adapting config using caddyfile: /etc/caddy/Caddyfile:2: unrecognized directive: nonsense") {
		t.Error(err)
	}
	if got := m.Read(t, Path); got != "old\n" {
		t.Errorf("after a rejected reload, the file contains %q", got)
	}
	result = incus.ExecResult{}
	if err := reload(); err != nil {
		t.Error(err)
	}
	if got := m.Read(t, Path); got != "new\n" {
		t.Errorf("after a reload, the file contains %q", got)
	}
}
