package postgres

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func newSingle(t *testing.T, settings map[string]any) renderer.App {
	a := renderertest.App(t, Renderer{}, map[string]any{"postgresql": settings})
	a.Replicas, a.Secrets = 1, map[string]string{"superuser": "secret"}
	a.Volumes = []renderer.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	return a
}

func TestSingleServerNeedsNeitherPatroniNorEtcd(t *testing.T) {
	a := newSingle(t, map[string]any{"max_connections": "50", "search_path": `a, 'b\c'`})
	if problems := renderer.Check(Renderer{}, a); len(problems) > 0 {
		t.Error(problems)
	}
	if problems := renderer.CheckSecrets(Renderer{}.Type(), a); len(problems) > 0 {
		t.Error(problems)
	}
	spec := renderertest.Desired(t, Renderer{}, a)
	files := map[string]string{}
	for _, f := range append(spec.Files, spec.InPlace.Files...) {
		files[f.Path] = f.Content
	}
	if got := files[singlePath]; !strings.Contains(got, "max_connections = '50'\n") || strings.Contains(got, "search_path") {
		t.Error(got)
	}
	if got := files[singleReloadablePath]; got != "search_path = 'a, ''b\\\\c'''\n" {
		t.Error(got)
	}
	if files[passwordPath] != "secret" || strings.Contains(spec.ColdHash("", ""), "secret") || files[serverPath] != "" {
		t.Error(files)
	}
}

func TestSingleServerRestoresRejectedSettings(t *testing.T) {
	m := renderertest.NewMachine(t)
	loaded := ""
	m.Programs["psql"] = func([]string) incus.ExecResult {
		now := m.Read(t, singleReloadablePath)
		if strings.Contains(now, "lots") {
			return incus.ExecResult{Stdout: []byte("work_mem = lots: setting could not be applied\n")}
		}
		loaded = now
		return incus.ExecResult{}
	}
	for _, value := range []string{"5MB", "lots"} {
		a := newSingle(t, map[string]any{"work_mem": value})
		err := (Renderer{}).Reload(t.Context(), m, a, "db", renderertest.Desired(t, Renderer{}, a))
		if refused := err != nil && strings.Contains(err.Error(), "work_mem = lots"); refused != (value == "lots") {
			t.Errorf("%s: %v", value, err)
		}
	}
	if now := m.Read(t, singleReloadablePath); now != "work_mem = '5MB'\n" || loaded != now {
		t.Errorf("%q, loaded %q", now, loaded)
	}
}

func TestSingleServerRefusesPasswordInEnvironment(t *testing.T) {
	a := newSingle(t, map[string]any{"work_mem": "5MB"})
	a.Environment = map[string]string{"POSTGRES_PASSWORD": "secret"}
	if err := (Renderer{}).Validate(a); err == nil || !strings.Contains(err.Error(), "secrets_wo") {
		t.Errorf("got %v", err)
	}
}
