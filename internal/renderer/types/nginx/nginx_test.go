package nginx

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/nginxconf"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func TestConfigurationIsReloadable(t *testing.T) {
	r := Renderer{}
	spec := renderertest.Desired(t, r, renderertest.App(t, r, map[string]any{"config": "events {}\nhttp {}"}))
	if len(spec.InPlace.Files) != 1 || spec.InPlace.Files[0].Path != nginxconf.Path || spec.InPlace.Files[0].Content != "events {}\nhttp {}\n" || len(spec.Files) != 0 {
		t.Errorf("%+v", spec)
	}
	other := renderertest.Desired(t, r, renderertest.App(t, r, map[string]any{"config": "events {}"}))
	if spec.ColdHash("", "") != other.ColdHash("", "") || spec.InPlaceHash() == other.InPlaceHash() {
		t.Error("a changed configuration is not updated in place")
	}
	images := renderertest.Desired(t, r, renderertest.App(t, r, nil))
	if len(images.InPlace.Files) != 0 || images.ColdHash("", "") == spec.ColdHash("", "") {
		t.Error("switching to the image's configuration does not replace the instance")
	}
}

func TestSitesAreSortedByName(t *testing.T) {
	r := Renderer{}
	spec := renderertest.Desired(t, r, renderertest.App(t, r, map[string]any{"sites": map[string]any{
		"b.example": "server { listen 81; }\n", "a.example": "server { listen 80; }",
	}}))
	text := spec.InPlace.Files[0].Content
	want := "\n# site a.example\nserver { listen 80; }\n\n# site b.example\nserver { listen 81; }\n}\n"
	if !strings.HasSuffix(text, want) || !strings.Contains(text, "events {") {
		t.Error(text)
	}
	if strings.Contains(text, "daemon") || strings.Contains(text, "\nuser ") {
		t.Error("the configuration sets daemon or user, but the image sets them")
	}
}

func TestInvalidParametersAreReported(t *testing.T) {
	server := func(name string) map[string]any {
		return map[string]any{"sites": map[string]any{name: "server {}"}}
	}
	cases := map[string]struct {
		params map[string]any
		words  string
	}{
		"config and sites":   {map[string]any{"config": "x", "sites": map[string]any{"a": "server {}"}}, "config conflicts with sites"},
		"empty config":       {map[string]any{"config": " \n"}, "is empty"},
		"no sites":           {map[string]any{"sites": map[string]any{}}, "add a site"},
		"empty site":         {map[string]any{"sites": map[string]any{"a": ""}}, "has no content"},
		"line break in name": {server("a\n}"), "has a site named"},
		"path as name":       {server("../a"), "has a site named"},
		"port":               {map[string]any{"port": 0}, "a port number"},
	}
	for name, c := range cases {
		problems := renderertest.Problems(Renderer{}, c.params, nil)
		if len(problems) != 1 || !strings.Contains(problems[0].Detail, c.words) {
			t.Errorf("%s: %v", name, problems)
		}
	}
	problems := renderertest.Problems(Renderer{}, server("a"), func(a *renderer.App) { a.Files = []renderer.File{{Path: nginxconf.Path}} })
	if len(problems) != 1 || !strings.Contains(problems[0].Detail, "the App type creates the file") {
		t.Error(problems)
	}
}

func TestFailedHealthCheckIncludesNginxError(t *testing.T) {
	a := renderertest.App(t, Renderer{}, map[string]any{"config": "x", "port": 81})
	refused := errors.New("connection refused (checked directly from this machine)")
	emerg := errors.New(`command: exit code 1: nginx: [emerg] unknown directive "x" (checked inside the instance)`)
	unresolved := errors.New(`command: exit code 1: nginx: [emerg] host not found in upstream "db" (checked inside the instance)`)
	check := strings.Join(nginxconf.CheckCommand(), " ")
	cases := map[string]struct {
		answers  map[string]error
		words    []string // empty if the instance is healthy
		terminal bool
	}{
		"healthy":               {nil, nil, false},
		"not listening":         {map[string]error{"GET :81/": refused}, []string{"connection refused"}, false},
		"invalid configuration": {map[string]error{"GET :81/": refused, check: emerg}, []string{"connection refused", "unknown directive"}, true},
		"unresolved name":       {map[string]error{"GET :81/": refused, check: unresolved}, []string{"connection refused", "host not found"}, false},
		"nginx -t fails":        {map[string]error{"GET :81/": refused, check: errors.New("busy")}, []string{"connection refused"}, false},
	}
	for name, c := range cases {
		err := Renderer{}.Healthy(t.Context(), &renderertest.Prober{Answers: c.answers}, a, renderer.Target{})
		if (err == nil) != (c.words == nil) || errors.Is(err, renderer.ErrTerminal) != c.terminal {
			t.Errorf("%s: %v", name, err)
		}
		for _, words := range c.words {
			if !strings.Contains(err.Error(), words) {
				t.Errorf("%s: %v lacks %q", name, err, words)
			}
		}
	}
	if ports := (Renderer{}).Ports(a); !slices.Equal(ports, []int{81}) {
		t.Error(ports)
	}
}
