package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file reports deployed instances that keep crashing or fail their health checks, with the output from their logs. It also deletes the log
// volumes that are no longer needed.

// deleteUnusedLogs deletes the log volumes of the replicas that the run has removed or has failed to create. after is the App after the run.
func (r *run) deleteUnusedLogs(ctx context.Context, after inventory.App) {
	var all []logs.Volume
	for _, i := range r.seen.Instances() { // the instances from before the run
		all = append(all, logs.In(i.Devices))
	}
	for _, rep := range r.replicas {
		all = append(all, rep.log) // the log volume of the new instance
	}

	err := uninterrupted(ctx, func(ctx context.Context) error {
		return retry.WhileTemporary(ctx, r.Clock, func() error { return logs.DeleteUnused(ctx, r.Incus, all, after) })
	})
	if err != nil {
		r.log(ctx, "could not delete an unused log; a destroy does", map[string]any{"error": err.Error()})
	}
}

// MarkUnhealthy sets Crashing on each active instance in seen that keeps crashing, and Sick on each one that is unhealthy. A refresh calls it to
// pass these findings on to the plan.
func (e *Engine) MarkUnhealthy(ctx context.Context, seen inventory.App) {
	for _, r := range seen.Replicas {
		i := r.Active
		if i == nil {
			continue
		}
		i.Crashing = e.findCrashes(ctx, i) != nil
		if i.Crashing || !i.Running() { // for a crashing instance, a plan reports only the crashes
			continue
		}
		i.Sick = e.healthOf(ctx, incus.Instance{Name: i.Name, Status: i.Status, Config: i.Config}).Status == launcher.Unhealthy
	}
}

// findCrashes returns the recent crashes of an instance that keeps crashing, and otherwise nil. i may be nil.
func (e *Engine) findCrashes(ctx context.Context, i *inventory.Instance) *logs.Crashes {
	if i == nil || i.Halted { // Halted: stopped on purpose, by running = false
		return nil
	}
	c, err := logs.FindCrashes(ctx, e.Incus, i, e.Clock.Now())
	if err != nil { // the client may not be allowed to use SFTP
		e.log(ctx, "could not read the log of "+i.Name, map[string]any{"error": err.Error()})
	}
	return c
}

// CrashWarnings returns a warning for each active instance that keeps crashing.
func (e *Engine) CrashWarnings(ctx context.Context, seen inventory.App) (all app.Warnings) {
	for _, key := range seen.Keys() {
		i := seen.Replicas[key].Active
		c := e.findCrashes(ctx, i)
		if c == nil {
			continue
		}

		text := fmt.Sprintf("%s was restarted at least %d times since %s UTC, last at %s.", i.Name, c.Restarts, c.First.Format(time.DateTime),
			c.Last.Format(time.TimeOnly))
		if output := instance.Excerpt(ctx, i.Name, c.Output); output != "" {
			text += " Its last output:\n" + output
		}
		text += "\n\n" + e.logAdvice(i.Name)
		all = append(all, app.Warning{Title: app.CrashTitle, Text: text})
	}
	return all
}

func (e *Engine) logAdvice(instance string) string {
	return fmt.Sprintf("For more, run `homelabops logs --project %s %s`.", e.reader().Project(), instance)
}

// notHealthyTitle is the title of the warning about a failing health check.
const notHealthyTitle = "Not healthy"

// WarnIfUnhealthy runs an App's health check, and returns a warning if it fails three times in a row. It skips an App whose replicas form a cluster,
// such as PostgreSQL, because each refresh already checks its members; see MarkFaults.
func (e *Engine) WarnIfUnhealthy(ctx context.Context, kind renderer.Renderer, want plan.DesiredState) app.Warnings {
	const tries = 3
	if class, _ := plan.ClassOf(kind, want.App); class.AllowsRolling() { // a cluster
		return nil
	}

	for try := 1; ; try++ {
		seen, err := e.Observe(ctx, want.App.Name, inventory.App{})
		if err == nil {
			_, err = e.CheckNow(ctx, kind, want, seen)
		}
		if err == nil {
			return nil
		}
		if try == tries || e.Clock.Sleep(ctx, want.Health.Interval) != nil {
			return app.Warnings{app.Warningf(notHealthyTitle, "the health check of %s fails: %s", want.App.Name, err)}
		}
	}
}
