//go:build lab

package caddy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

func TestLabCaddyReportsInvalidConfigurationAndReloadsUnderLoad(t *testing.T) {
	t.Parallel()
	r := Renderer{}
	returning := func(text, more string) renderer.App {
		return renderertest.App(t, r, map[string]any{"config": fmt.Sprintf(":80 {\n\trespond %s\n}\n%s", text, more)})
	}
	invalid := renderertest.App(t, r, map[string]any{"config": ":80 {\n\tnonsense\n}"})
	c := renderertest.Deploy(t, r, invalid, "caddy/trixie")
	err := r.Healthy(t.Context(), c.Prober, invalid, c.Target)
	if !errors.Is(err, renderer.ErrTerminal) || !strings.Contains(err.Error(), "unrecognized directive: nonsense") {
		t.Errorf("%v", err)
	}
	// Caddy has exited, so it can't reload. Init starts it again with the fixed files.
	a := returning("v0", "")
	for _, file := range renderertest.Desired(t, r, a).InPlace.Files {
		if err := c.PushFile(t.Context(), c.Target.Instance, file); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitHealthy(t, r, a)
	reload := func(a renderer.App) error {
		return r.Reload(t.Context(), c, a, c.Target.Instance, renderertest.Desired(t, r, a))
	}

	traffic := load.Start(t.Context(), c.URL("80"), 4)
	for i := 1; i <= 30; i++ {
		if err := reload(returning(fmt.Sprintf("v%d", i), "")); err != nil {
			t.Fatal(err)
		}
	}
	for more, want := range map[string]string{
		":81 {\n\tnonsense\n}":              "/etc/caddy/Caddyfile:5: unrecognized directive: nonsense",
		"http://:81 {\n\tbind 192.0.2.1\n}": "cannot assign requested address",
	} {
		if err := reload(returning("bad", more)); !errors.Is(err, daemon.ErrRefused) || !strings.Contains(err.Error(), want) {
			t.Errorf("error for an invalid configuration: %v", err)
		}
	}
	result := traffic.Stop()
	t.Log(result, result.Bodies)
	if result.Failed != 0 || result.Bodies["v30"] == 0 {
		t.Errorf("%s, answers %v", result, result.Bodies)
	}
}
