package rollout

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// CheckNow runs the health check of an App once, on each active instance. checked is false if it only asks that the instance runs.
func (e *Engine) CheckNow(ctx context.Context, kind renderer.Renderer, want plan.DesiredState, seen inventory.App) (checked bool, unhealthy error) {
	c := &health.Checker{
		Reader: e.reader(), App: seen.Name, Type: kind, Look: e.Look, Timeout: want.Health.Timeout, Instances: e.Incus, ReadFile: e.Instances().ReadFile,
	}
	for _, key := range seen.Keys() {
		if i := seen.Replicas[key].Active; i != nil {
			s := &health.Subject{Name: i.Name, App: want.AppOf(key), Started: true, Seen: i}
			checked, unhealthy = c.Checked(s), errors.Join(unhealthy, c.Check(ctx, s))
		}
	}
	return checked, unhealthy
}
