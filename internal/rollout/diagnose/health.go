package diagnose

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// MarkUnhealthy sets Crashing on each active instance in seen that keeps crashing, and Sick on each one that is unhealthy. A refresh calls it to
// pass these findings on to the plan.
func (d Diagnoser) MarkUnhealthy(ctx context.Context, seen inventory.App) {
	for _, r := range seen.Replicas {
		i := r.Active
		if i == nil {
			continue
		}
		i.Crashing = d.findCrashes(ctx, i) != nil
		if i.Crashing || !i.Running() { // for a crashing instance, a plan reports only the crashes
			continue
		}
		i.Sick = d.healthOf(ctx, incus.Instance{Name: i.Name, Status: i.Status, Config: i.Config}).Status == launcher.Unhealthy
	}
}

// findCrashes returns the recent crashes of an instance that keeps crashing, and otherwise nil. i may be nil.
func (d Diagnoser) findCrashes(ctx context.Context, i *inventory.Instance) *logs.Crashes {
	if i == nil || i.Halted { // Halted: stopped on purpose, by running = false
		return nil
	}
	c, err := logs.FindCrashes(ctx, d.engine.Incus, i, d.engine.Clock.Now())
	if err != nil { // the client may not be allowed to use SFTP
		d.engine.Instances().Log(ctx, "could not read the log of "+i.Name, map[string]any{"error": err.Error()})
	}
	return c
}

// HealthWarnings returns warnings about the App's instances that keep crashing or, if none does, about those that are unhealthy. It only reads the
// results of the instances' own checks.
func (d Diagnoser) HealthWarnings(ctx context.Context, seen inventory.App) app.Warnings {
	if crashes := d.crashWarnings(ctx, seen); len(crashes) > 0 {
		return crashes
	}
	return d.unhealthyWarnings(ctx, seen)
}

// crashWarnings returns a warning for each active instance that keeps crashing.
func (d Diagnoser) crashWarnings(ctx context.Context, seen inventory.App) (all app.Warnings) {
	for _, key := range seen.Keys() {
		i := seen.Replicas[key].Active
		c := d.findCrashes(ctx, i)
		if c == nil {
			continue
		}

		text := fmt.Sprintf("%s was restarted at least %d times since %s UTC, last at %s.", i.Name, c.Restarts, c.First.Format(time.DateTime),
			c.Last.Format(time.TimeOnly))
		if output := instance.Excerpt(ctx, i.Name, c.Output); output != "" {
			text += " Its last output:\n" + output
		}
		text += "\n\n" + rollout.LogAdvice(d.engine.Project(), i.Name)
		all = append(all, app.Warning{Title: app.CrashTitle, Text: text})
	}
	return all
}

// unhealthyWarnings returns a warning, with the output of the failed check, for each active instance that reports itself as unhealthy.
func (d Diagnoser) unhealthyWarnings(ctx context.Context, seen inventory.App) (all app.Warnings) {
	if !slices.ContainsFunc(seen.Instances(), func(i *inventory.Instance) bool { return i.Sick }) {
		return nil
	}

	project, err := inventory.ReadProject(ctx, d.engine.Incus, d.engine.States)
	if err != nil { // the refresh has already reported this error
		return nil
	}

	for _, raw := range project.OfApp(seen.Name) {
		if !raw.Running() || raw.Config[app.KeyPhase] != string(app.Active) {
			continue
		}
		found := d.healthOf(ctx, raw)
		if found.Status != launcher.Unhealthy {
			continue
		}

		advice := rollout.LogAdvice(d.engine.Project(), raw.Name)
		text := fmt.Sprintf("the health check of %s fails: %s\n\n%s", raw.Name, instance.Excerpt(ctx, raw.Name, found.Output), advice)
		all = append(all, app.Warning{Title: notHealthyTitle, Text: text})
	}
	return all
}

// healthOf returns the health that an instance reports about itself. An instance counts as unhealthy while its program is waiting for something that
// it needs in order to start.
func (d Diagnoser) healthOf(ctx context.Context, raw incus.Instance) launcher.Health {
	if missing, err := d.engine.Instances().WaitsFor(ctx, raw); err == nil && missing != "" {
		return launcher.Health{Status: launcher.Unhealthy, Output: "it waits for its " + missing}
	}
	return d.engine.Instances().Health(ctx, raw)
}

// notHealthyTitle is the title of the warning about a failing health check.
const notHealthyTitle = "Not healthy"

// WarnIfUnhealthy runs an App's health check, and returns a warning if it fails three times in a row. It skips an App whose replicas form a cluster,
// such as PostgreSQL, because each refresh already checks its members; see MarkFaults.
func (d Diagnoser) WarnIfUnhealthy(ctx context.Context, kind renderer.Renderer, want plan.DesiredState) app.Warnings {
	const tries = 3
	if class, _ := plan.ClassOf(kind, want.App); class.AllowsRolling() { // a cluster
		return nil
	}

	for try := 1; ; try++ {
		seen, err := d.engine.Observe(ctx, want.App.Name, inventory.App{})
		if err == nil {
			_, err = d.engine.CheckNow(ctx, kind, want, seen)
		}
		if err == nil {
			return nil
		}
		if try == tries || d.engine.Clock.Sleep(ctx, want.Health.Interval) != nil {
			return app.Warnings{app.Warningf(notHealthyTitle, "the health check of %s fails: %s", want.App.Name, err)}
		}
	}
}
