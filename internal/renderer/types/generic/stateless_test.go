package generic

import (
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func TestDesiredIsBase(t *testing.T) {
	a := renderertest.App(t, Stateless{}, nil)
	a.Environment = map[string]string{"LOG_LEVEL": "info"}
	spec := renderertest.Desired(t, Stateless{}, a)
	if diff := cmp.Diff(renderer.Base(a, app.Identity{}), spec); diff != "" {
		t.Error(diff)
	}
	if spec.Config["environment.LOG_LEVEL"] != "info" {
		t.Error(spec.Config)
	}
}

func TestHealthIsOptional(t *testing.T) {
	problems := renderertest.Problems(Stateless{}, nil, nil)
	if len(problems) != 0 {
		t.Error(problems)
	}
	problems = renderertest.Problems(Stateless{}, map[string]any{"port": 80}, nil)
	if len(problems) != 1 || problems[0].Path != "params.port" {
		t.Error(problems)
	}
}

func TestHealthyRunsTheUsersCheck(t *testing.T) {
	down := errors.New("down")
	for look, h := range map[string]renderer.Health{
		"GET :8080/ready": {HTTP: &renderer.HTTPProbe{Port: 8080, Path: "/ready"}},
		"TCP :5432":       {TCP: &renderer.TCPProbe{Port: 5432}},
		"check it":        {Exec: &renderer.ExecProbe{Command: []string{"check", "it"}}},
	} {
		a := renderer.App{AppSpec: renderer.AppSpec{Health: &h}}
		l := &renderertest.Prober{Answers: map[string]error{look: down}}
		if err := (Stateless{}).Healthy(t.Context(), l, a, renderer.Target{}); !errors.Is(err, down) {
			t.Errorf("%s: %v, health checks %v", look, err, l.Looked)
		}
		l.Answers = nil
		if err := (Stateless{}).Healthy(t.Context(), l, a, renderer.Target{}); err != nil {
			t.Errorf("%s: %v", look, err)
		}
	}
	a := renderer.App{AppSpec: renderer.AppSpec{Health: &renderer.Health{TCP: &renderer.TCPProbe{Port: 5432}}}}
	if ports := (Stateless{}).Ports(a); !slices.Equal(ports, []int{5432}) {
		t.Error(ports)
	}
}
