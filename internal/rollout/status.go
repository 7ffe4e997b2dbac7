package rollout

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckNow runs the health check of an App once on each active instance, and asks its pages. checked is false if it only asks that the instance runs.
func (e *Engine) CheckNow(ctx context.Context, kind renderer.Renderer, want plan.DesiredState, seen inventory.App) (checked bool, unhealthy error) {
	c := &health.Checker{
		Reader: e.reader(), App: seen.Name, Type: kind, Look: e.Look, Timeout: want.Health.Timeout, Instances: e.Incus, ReadFile: e.Instances().ReadFile,
		Visitor: e.newVisitor(plan.Request{DesiredState: want}, seen),
	}
	for _, key := range seen.Keys() {
		if i := seen.Replicas[key].Active; i != nil {
			pages := recordedPages(i)
			pages = pages.Requiring(want.NamedPorts(), pages.Required()) // an earlier release has recorded no ports
			s := &health.Monitored{Name: i.Name, App: want.AppOf(key), Started: true, Seen: i, Pages: pages}
			checked = c.Checked(s) || s.Pages.HaveRequirements()
			err := c.Check(ctx, s)
			if err == nil {
				err = c.ProbePages(ctx, s)
			}
			unhealthy = errors.Join(unhealthy, err)
		}
	}
	return checked, unhealthy
}
