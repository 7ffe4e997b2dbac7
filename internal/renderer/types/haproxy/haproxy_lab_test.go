//go:build lab

package haproxy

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

func configReturning(text, more string) map[string]any {
	return map[string]any{"stats_port": 8404, "config": fmt.Sprintf(`defaults
    mode http
    timeout client 5s
    timeout connect 5s
    timeout server 5s
frontend in
    bind *:80
    http-request return status 200 content-type text/plain string %q
%s`, text, more)}
}

func TestLabHAProxyReloadsUnderLoad(t *testing.T) {
	t.Parallel()
	for _, image := range []string{"haproxy/bookworm", "haproxy/trixie"} {
		t.Run(image, func(t *testing.T) {
			t.Parallel()
			r := Renderer{}
			c := deployInvalidAndRepair(t, image)
			keepsOldConfigurationIfBindFails(t, c)
			if err := c.Prober.HTTP(t.Context(), c.Target, renderer.HTTPProbe{Port: 8404}); err != nil {
				t.Errorf("the statistics page: %v", err)
			}

			traffic := load.Start(t.Context(), c.URL("80"), 4)
			for i := 1; i <= 5; i++ {
				next := renderertest.App(t, r, configReturning(fmt.Sprintf("v%d", i), ""))
				if err := r.Reload(t.Context(), c, next, c.Target.Instance, renderertest.Desired(t, r, next)); err != nil {
					t.Fatal(err)
				}
			}
			bad := renderertest.App(t, r, configReturning("bad", "    nonsense\n"))
			err := r.Reload(t.Context(), c, bad, c.Target.Instance, renderertest.Desired(t, r, bad))
			if !errors.Is(err, daemon.ErrRefused) || !strings.Contains(err.Error(), "nonsense") || !strings.Contains(err.Error(), "/etc/haproxy/haproxy.cfg:") {
				t.Errorf("error for an invalid configuration: %v", err)
			}
			last := renderertest.App(t, r, configReturning("last", ""))
			if err := r.Reload(t.Context(), c, last, c.Target.Instance, renderertest.Desired(t, r, last)); err != nil {
				t.Fatal(err)
			}
			renderertest.Eventually(t, "a health check after the last reload", func() error { return r.Healthy(t.Context(), c.Prober, last, c.Target) })
			result := traffic.Stop()
			t.Log(result, result.Bodies)
			if result.Failed != 0 || result.Bodies["v5"] == 0 || result.Bodies["bad"] != 0 {
				t.Errorf("%s, answers %v", result, result.Bodies)
			}
		})
	}
}

// deployInvalidAndRepair returns a healthy container that answers "old".
func deployInvalidAndRepair(t *testing.T, image string) *renderertest.Container {
	r := Renderer{}
	invalid := renderertest.App(t, r, configReturning("x", "    nonsense\n"))
	c := renderertest.Deploy(t, r, invalid, image)
	if err := r.Healthy(t.Context(), c.Prober, invalid, c.Target); !errors.Is(err, renderer.ErrTerminal) || !strings.Contains(err.Error(), "nonsense") {
		t.Errorf("%v", err)
	}
	a := renderertest.App(t, r, configReturning("old", ""))
	if err := r.Reload(t.Context(), c, a, c.Target.Instance, renderertest.Desired(t, r, a)); err != nil {
		t.Error(err)
	}
	c.AwaitHealthy(t, r, a)
	return c
}

// "haproxy -c" accepts an address that the instance doesn't have; only the reload fails. haproxy's old workers then
// close their ports for about a second, so this test ignores failed requests during that reload.
func keepsOldConfigurationIfBindFails(t *testing.T, c *renderertest.Container) {
	r := Renderer{}
	a := renderertest.App(t, r, configReturning("old", ""))
	unbindable := renderertest.App(t, r, configReturning("new", "    bind 192.0.2.1:81\n"))
	if err := r.Reload(t.Context(), c, unbindable, c.Target.Instance, renderertest.Desired(t, r, unbindable)); !errors.Is(err, daemon.ErrNotTaken) {
		t.Errorf("error for a port that can't be bound: %v", err)
	}
	c.AwaitHealthy(t, r, a)
	traffic := load.Start(t.Context(), c.URL("80"), 2)
	next := renderertest.App(t, r, configReturning("next", ""))
	if err := r.Reload(t.Context(), c, next, c.Target.Instance, renderertest.Desired(t, r, next)); err != nil {
		t.Fatal(err)
	}
	result := traffic.Stop()
	if result.Failed != 0 || result.Bodies["old"] == 0 || result.Bodies["new"] != 0 {
		t.Errorf("%s, answers %v", result, result.Bodies)
	}
}
