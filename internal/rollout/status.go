package rollout

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// CheckNow runs the App's health check once on each active instance. It also requests the HTTP pages that the last apply recorded as working.
// unhealthy joins the errors of all failing instances. checked is false if there was nothing to check except that the instance is running.
func (e *Engine) CheckNow(ctx context.Context, kind renderer.Renderer, want plan.DesiredState, seen inventory.App) (checked bool, unhealthy error) {
	checker := &health.Checker{
		Reader: e.reader(), App: seen.Name, Type: kind, Prober: e.Look, Timeout: want.Health.Timeout, Instances: e.Incus, ReadFile: e.Instances().ReadFile,
		PageCheck: e.Pages().newPageProbeSettings(plan.Request{DesiredState: want}, seen),
	}

	for _, key := range seen.Keys() {
		if i := seen.Replicas[key].Active; i != nil {
			pages := recordedPages(i)
			// Of the ports that were recorded as open, require those that the configuration names. Earlier releases of the provider recorded no ports.
			pages = pages.Requiring(want.ConfiguredPorts(), pages.Required())
			target := &health.Monitored{Name: i.Name, App: want.AppOf(key), Started: true, Seen: i, BaselinePages: pages}
			checked = checker.HasRealCheck(target) || target.BaselinePages.HaveRequirements()

			err := checker.Check(ctx, target)
			if err == nil {
				err = checker.ProbePages(ctx, target)
			}
			unhealthy = errors.Join(unhealthy, err)
		}
	}
	return checked, unhealthy
}
