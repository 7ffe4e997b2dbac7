package generic

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Stateless is the App type generic-stateless: any image whose instances can run side by side.
type Stateless struct {
	renderer.NoopPromote
	reloader
}

var (
	_ renderer.Renderer = Stateless{}
	_ renderer.Reloader = Stateless{}
	_ renderer.Ports    = Stateless{}
)

// Type implements renderer.Renderer.
func (Stateless) Type() renderer.Type {
	return renderer.Type{
		Name:        "generic-stateless",
		Description: "Any workload that keeps no state and whose instances can run at the same time.",
		Image:       "Use any container image, or a system image that starts the application at boot. Configure it with `environment` and `files`.",
		Class:       app.Stateless,
		Params:      []renderer.Param{reloadParam},

		HealthFromImage: true,
		AsksPages:       true,
	}
}

// Desired implements renderer.Renderer.
func (Stateless) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	return base(a, id), nil
}

// Healthy implements renderer.Renderer. Without the user's check, it leaves the decision to the engine, which knows the image.
func (Stateless) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health == nil {
		return nil
	}
	return a.HealthOr(renderer.Health{}).Probe(ctx, look, t)
}

// Ports implements renderer.Ports. Only the port of the health check is known.
func (Stateless) Ports(a renderer.App) []int { return a.HealthOr(renderer.Health{}).Ports() }
