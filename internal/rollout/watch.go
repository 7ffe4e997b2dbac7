package rollout

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file tells the instances how to check themselves between two applies, and asks for the results.

// watchOf returns the Watch of a replica's instance while its rollout may still fail. config is the instance's configuration.
func (r *run) watchOf(ctx context.Context, rep *replica, config map[string]string) launcher.Watch {
	if !instance.IsWatched(config) {
		return launcher.Watch{}
	}

	w := health.WatchOf(ctx, r.kind, rep.next.App, config, r.want.Watch.Timing, r.want.Health.Timeout)
	hasReplicas := len(r.want.ReplicaList()) > 1 && r.members == nil
	if hasReplicas && (r.want.App.IsService() || len(r.want.App.Ports) > 0) {
		w.Group = r.site.Project + "/" + r.name
	}
	return w
}

// committedWatchOf is watchOf with all that a health gate would mind.
func (r *run) committedWatchOf(ctx context.Context, rep *replica, config map[string]string) launcher.Watch {
	w := r.watchOf(ctx, rep, config)
	if r.want.Watch.Restarts && r.whyNoRestart(rep.want.Spec, w) == "" {
		w.Restart = cmp.Or(r.want.App.Lifecycle.StopTimeout, retry.StopTimeout)
	}

	for _, p := range r.want.App.Ports {
		if w.Group != "" && !p.Address.IsLoopback() {
			w.Ports = append(w.Ports, launcher.Ports{Protocol: p.Protocol, First: p.Target, Count: p.Count})
		}
	}
	return w
}

// whyNoRestart says why an unhealthy instance can't be restarted; empty if it can.
func (r *run) whyNoRestart(spec renderer.Spec, w launcher.Watch) string {
	switch {
	case len(w.Probes) == 0 && r.plan.Class.Rolls():
		return "the members of a cluster run no health check by themselves"
	case len(w.Probes) == 0:
		return "it runs no health check by itself. That takes a container image, a check with http, tcp or a command, and a project that allows " +
			"low-level settings"
	case r.site.Boot.Restart(spec) == "false":
		return "Incus doesn't restart it. Remove " + renderer.RestartKey + " from its config"
	}
	return ""
}

// commitWatches gives each instance that serves its monitoringTags. They are in no hash, so a change of the timing restarts nothing.
func (r *run) commitWatches(ctx context.Context) error {
	for _, rep := range r.replicas {
		i := rep.serving()
		if i == nil {
			continue
		}

		config := maps.Clone(i.Config)
		if port := rep.next.Unanswered; port != 0 { // i may be from before its promotion
			config[app.KeyUnanswered] = strconv.Itoa(port)
		}
		tags := r.monitoringTags(ctx, rep, config, r.committedWatchOf(ctx, rep, config))
		maps.DeleteFunc(tags, func(key, value string) bool { return config[key] == value })
		if len(tags) == 0 {
			continue
		}
		err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.instances.Tag(ctx, i.Name, rep.want.Spec.InPlace.Description, tags) })
		if err != nil {
			return fmt.Errorf("%s: %w", i.Name, err)
		}
	}
	return nil
}

// restartNotices warns if on_unhealthy will have no effect. found is the image of the new instances.
func (r *run) restartNotices(ctx context.Context, found image.Image) []inventory.Problem {
	for _, t := range r.plan.Tasks {
		if !r.want.Watch.Restarts || t.Action == plan.Remove || t.Action == plan.Skip {
			continue
		}
		if why := r.foreseeNoRestart(ctx, t, found); why != "" {
			return []inventory.Problem{inventory.Warning("Not restarted if unhealthy", "%s is not restarted, because %s", r.name, why)}
		}
	}
	return nil
}

func (r *run) foreseeNoRestart(ctx context.Context, t plan.Task, found image.Image) string {
	old := cmp.Or(r.seen.Replicas[t.Replica.Key], &inventory.Replica{}).Active
	config := health.ImageTags(r.kind, found.Config, found.Fingerprint, old)
	isWatched := found.Container && container.AllowsLowLevel(r.site)
	if !t.Creates() && old != nil {
		config = old.Config
		isWatched = instance.IsWatched(config)
	}

	var w launcher.Watch
	switch {
	case isWatched:
		w = health.WatchOf(ctx, r.kind, r.want.AppOf(t.Replica.Key), config, r.want.Watch.Timing, r.want.Health.Timeout)
	case config[launcher.Key] != "" && container.AllowsLowLevel(r.site):
		return "an earlier provider has created its instance, which checks itself only after its next replacement. For that, add any variable"
	}
	return r.whyNoRestart(r.plan.Rendered[t.Replica.Key].Spec, w)
}

// HealthWarnings returns the warnings about the instances of an App that keep crashing, or else about those that are unhealthy. It runs no check.
func (e *Engine) HealthWarnings(ctx context.Context, seen inventory.App) app.Warnings {
	if crashes := e.Crashes(ctx, seen); len(crashes) > 0 {
		return crashes
	}
	return e.sickness(ctx, seen)
}

func (e *Engine) sickness(ctx context.Context, seen inventory.App) (all app.Warnings) {
	if !slices.ContainsFunc(seen.Instances(), func(i *inventory.Instance) bool { return i.Sick }) {
		return nil
	}

	project, err := inventory.ReadProject(ctx, e.Incus, e.States)
	if err != nil { // the refresh has reported that
		return nil
	}

	for _, raw := range project.OfApp(seen.Name) {
		if !raw.Running() || raw.Config[app.KeyPhase] != string(app.Active) {
			continue
		}
		found := e.healthOf(ctx, raw)
		if found.Status != launcher.Unhealthy {
			continue
		}

		text := fmt.Sprintf("the health check of %s fails: %s\n\n%s", raw.Name, instance.Excerpt(ctx, raw.Name, found.Output), e.logAdvice(raw.Name))
		all = append(all, app.Warning{Title: notHealthy, Text: text})
	}
	return all
}

// healthOf counts an instance as unhealthy while its program can't start.
func (e *Engine) healthOf(ctx context.Context, raw incus.Instance) launcher.Health {
	if lack, err := e.Instances().WaitsFor(ctx, raw); err == nil && lack != "" {
		return launcher.Health{Status: launcher.Unhealthy, Output: "it waits for its " + lack}
	}
	return e.Instances().Health(ctx, raw)
}
