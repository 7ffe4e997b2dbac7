package health

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// lastCheck records the latest check.
type lastCheck struct {
	renderer.Prober
	port    int
	timeout time.Duration
}

func (l *lastCheck) TCP(ctx context.Context, _ renderer.Target, p renderer.TCPProbe) error {
	l.port, l.timeout = p.Port, renderer.CheckTimeout(ctx)
	return nil
}

func (l *lastCheck) Exec(ctx context.Context, _ renderer.Target, _ renderer.ExecProbe) error {
	l.timeout = renderer.CheckTimeout(ctx)
	return nil
}

func instanceOf(image *app.ImageConfig) *inventory.Instance {
	return &inventory.Instance{Tags: app.Tags{Image: "abc"}, Config: ImageTags(generic.Stateless{}, image, "abc", nil)}
}

func TestProbeChoosesCheckAndTimeout(t *testing.T) {
	command := func(timeout time.Duration) *app.ImageConfig {
		return &app.ImageConfig{Health: &app.ImageHealth{Command: []string{"check"}, Timeout: timeout}, TCPPorts: []int{80}}
	}
	own := &renderer.Health{TCP: &renderer.TCPProbe{Port: 7}}
	for name, c := range map[string]struct {
		image *app.ImageConfig
		app   renderer.App
		want  lastCheck
	}{
		"image's timeout":  {command(time.Minute), renderer.App{}, lastCheck{timeout: time.Minute}},
		"Docker's timeout": {command(0), renderer.App{}, lastCheck{timeout: 30 * time.Second}},
		"user's timeout":   {command(time.Minute), renderer.App{AppSpec: renderer.AppSpec{HealthTimeoutSet: true}}, lastCheck{timeout: time.Second}},
		"user's check":     {command(time.Minute), renderer.App{AppSpec: renderer.AppSpec{Health: own}}, lastCheck{port: 7, timeout: time.Second}},
		"first port":       {&app.ImageConfig{TCPPorts: []int{22, 3000}}, renderer.App{}, lastCheck{port: 22, timeout: time.Second}},
		"no check":         {nil, renderer.App{}, lastCheck{}},
	} {
		var got lastCheck
		if err := Probe(t.Context(), &got, generic.Stateless{}, c.app, instanceOf(c.image), time.Second); err != nil || got != c.want {
			t.Errorf("%s: got %+v, want %+v (%v)", name, got, c.want, err)
		}
	}
}

func TestUnreadableImageKeepsTheCheckOfTheSameImage(t *testing.T) {
	old := instanceOf(&app.ImageConfig{TCPPorts: []int{80, 443}})
	for fingerprint, want := range map[string][]int{"abc": {80, 443}, "other": nil} {
		next := &inventory.Instance{Config: ImageTags(generic.Stateless{}, nil, fingerprint, old)}
		if got := ImagePorts(generic.Stateless{}, renderer.App{}, next); !slices.Equal(got, want) {
			t.Errorf("image %s has the ports %v, want %v", fingerprint, got, want)
		}
	}
}
