// Package redirect is the App type redirect, the example in the guide "Write an App type".
package redirect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Renderer is the App type. It embeds NoopPromote, because a healthy instance is ready to serve.
type Renderer struct{ renderer.NoopPromote }

var (
	_ renderer.Renderer = Renderer{}
	_ renderer.Reloader = Renderer{}
	_ renderer.Ports    = Renderer{}
)

// Type describes the App type. The provider uses it to validate params and to generate the documentation.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name:        "redirect",
		Description: "Redirects HTTP requests to other sites.",
		Image:       "Use the official Caddy image, such as `caddy:2.10`.",
		Class:       app.Stateless,
		Params: []renderer.Param{
			{Name: "hosts", Kind: renderer.Texts, Required: true, Description: "Target URLs, keyed by host name."},
		},
	}
}

// Desired returns the instance spec for a replica. It runs during plans, so it must be deterministic.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	config := ":80 {\n\trespond 404\n}\n"
	hosts := a.Params.Texts("hosts")
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		config += fmt.Sprintf("http://%s {\n\tredir %q\n}\n", host, hosts[host]+"{uri}")
	}
	spec := renderer.Base(a, id) // the user's environment, files, limits and devices
	// When this file changes, the provider calls Reload. Use AddFiles to replace the instance instead.
	err := spec.AddInPlaceFiles(renderer.File{Path: "/etc/caddy/Caddyfile", Content: config})
	return spec, err
}

// Healthy runs the user's health check once, defaulting to a TCP check. The provider calls it repeatedly.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	return a.HealthOr(renderer.Health{TCP: &renderer.TCPProbe{Port: 80}}).Probe(ctx, look, t)
}

// Reload applies a changed configuration. It writes the file only after Caddy has accepted the content.
func (Renderer) Reload(ctx context.Context, m renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	for _, file := range spec.InPlace.Files {
		result, err := m.Exec(ctx, instance, incus.ExecPost{
			Command: []string{"caddy", "reload", "--config", "-", "--adapter", "caddyfile"},
			Stdin:   strings.NewReader(file.Content),
		})
		if err != nil {
			return fmt.Errorf("reload Caddy in %s: %w", instance, err)
		}
		if result.ExitCode != 0 {
			return fmt.Errorf("reload Caddy in %s: %s", instance, result.Stderr)
		}
		if err := m.PushFile(ctx, instance, file); err != nil {
			return fmt.Errorf("write %s in %s: %w", file.Path, instance, err)
		}
	}
	return nil
}

// Ports returns the ports to drain before an old instance stops.
func (Renderer) Ports(renderer.App) []int { return []int{80} }
