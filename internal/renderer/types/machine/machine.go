// Package machine renders homelabops_instance: one container or virtual machine exactly as the user describes it.
package machine

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// TypeName is the App type in the tags of a homelabops_instance. A homelabops_app can't have this type.
const TypeName = "instance"

// Renderer renders a homelabops_instance.
type Renderer struct{ renderer.NoopPromote }

var _ renderer.Renderer = Renderer{}

// Type implements renderer.Renderer. The class is app.Stateless even for an instance with exclusive resources, because the
// engine detects those itself.
func (Renderer) Type() renderer.Type {
	return renderer.Type{Name: TypeName, Description: "One instance with a stable name.", Class: app.Stateless}
}

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	return renderer.Base(a, id), nil
}

// Healthy implements renderer.Renderer. It returns nil if there is no health check. In that case, the engine checks only
// that the instance is running (see RunningIsHealthy).
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health == nil {
		return nil
	}
	return a.HealthOr(renderer.Health{}).Probe(ctx, look, t)
}

// RunningIsHealthy implements renderer.Running.
func (Renderer) RunningIsHealthy(a renderer.App) bool { return a.Health == nil }
