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

// Between applies, a container runs its own health checks: the launcher, the provider's program that starts the container's process, follows the
// instructions in a tag, called the watch (launcher.Watch). This file writes that tag, and reads the results of the checks for a plan's warnings.

// watchOf returns the watch for a replica's instance while its rollout can still fail. config is the instance's configuration. The watch is empty if
// the instance can't check itself.
func (r *run) watchOf(ctx context.Context, rep *replica, config map[string]string) launcher.Watch {
	if !instance.IsWatched(config) {
		return launcher.Watch{}
	}

	w := health.WatchOf(ctx, r.kind, rep.next.App, config, r.want.Watch.Timing, r.want.Health.Timeout)
	isCluster := r.members != nil
	// Only interchangeable replicas that get connections, within a stack or through published ports, can stand in for each other.
	hasIndependentReplicas := len(r.want.ReplicaList()) > 1 && !isCluster
	if hasIndependentReplicas && (r.want.App.IsService() || len(r.want.App.Ports) > 0) {
		w.Group = r.site.Project + "/" + r.appName // names the replicas that can take over each other's connections
	}
	return w
}

// committedWatchOf returns the watch for after the commit, when the rollout can no longer fail. It adds the reactions that would interfere with a health
// gate: restarting an unhealthy program, and passing its connections to another replica.
func (r *run) committedWatchOf(ctx context.Context, rep *replica, config map[string]string) launcher.Watch {
	w := r.watchOf(ctx, rep, config)
	if r.want.Watch.Restarts && r.whyNoRestart(rep.want.Spec, w) == "" {
		w.RestartTimeout = cmp.Or(r.want.App.Lifecycle.StopTimeout, retry.StopTimeout) // the time that the program gets to stop
	}

	for _, p := range r.want.App.Ports {
		if w.Group != "" && !p.Address.IsLoopback() {
			w.Ports = append(w.Ports, launcher.Ports{Protocol: p.Protocol, First: p.Target, Count: p.Count})
		}
	}
	return w
}

// whyNoRestart returns the reason why an unhealthy instance can't be restarted automatically, or "" if it can.
func (r *run) whyNoRestart(spec renderer.Spec, w launcher.Watch) string {
	switch {
	case len(w.Probes) == 0 && r.plan.Class.AllowsRolling(): // rolling updates are taken as the sign of a cluster
		return "the members of a cluster run no health check by themselves"
	case len(w.Probes) == 0:
		return "it runs no health check by itself. That takes a container image, a check with http, tcp or a command, and a project that allows " +
			"low-level settings"
	case r.site.Boot.Restart(spec) == "false":
		return "Incus doesn't restart it. Remove " + renderer.RestartKey + " from its config"
	}
	return ""
}

// commitWatches writes the final monitoring tags to each serving instance. These tags are not part of any configuration hash, so changing the timing
// of the checks restarts nothing.
func (r *run) commitWatches(ctx context.Context) error {
	for _, rep := range r.replicas {
		i := rep.serving()
		if i == nil {
			continue
		}

		config := maps.Clone(i.Config)
		if port := rep.next.GivenUpPort; port != 0 {
			// The provider guessed a port for the health check, but the instance never listened on it, so the watch must not check it. The promotion
			// has recorded that in a tag, but i may have been read before that.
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

// restartWarnings returns a warning if on_unhealthy will have no effect. found is the image of the new instances.
func (r *run) restartWarnings(ctx context.Context, found image.Image) []inventory.Problem {
	for _, t := range r.plan.Tasks {
		if !r.want.Watch.Restarts || t.Action == plan.Remove || t.Action == plan.Skip {
			continue
		}
		if why := r.predictNoRestart(ctx, t, found); why != "" {
			return []inventory.Problem{inventory.Warning("Not restarted if unhealthy", "%s is not restarted, because %s", r.appName, why)}
		}
	}
	return nil
}

// predictNoRestart is like whyNoRestart, but for a plan: it predicts the watch that the replica's instance will have after task t.
func (r *run) predictNoRestart(ctx context.Context, t plan.Task, found image.Image) string {
	old := cmp.Or(r.seen.Replicas[t.Replica.Key], &inventory.Replica{}).Active
	// A new instance gets the tags for its image, and a watch if it is an OCI container in a project that allows raw.lxc. An existing one stays as it is.
	config := health.ImageTags(r.kind, found.Config, found.Fingerprint, old)
	isWatched := found.IsOCI && container.AllowsLowLevel(r.site)
	if !t.Creates() && old != nil {
		config = old.Config
		isWatched = instance.IsWatched(config)
	}

	var w launcher.Watch
	switch {
	case isWatched:
		w = health.WatchOf(ctx, r.kind, r.want.AppOf(t.Replica.Key), config, r.want.Watch.Timing, r.want.Health.Timeout)
	case config[launcher.Key] != "" && container.AllowsLowLevel(r.site): // it has a launcher, but one that predates watches
		return "an earlier provider has created its instance, which checks itself only after its next replacement. For that, add any variable"
	}
	return r.whyNoRestart(r.plan.Rendered[t.Replica.Key].Spec, w)
}

// HealthWarnings returns warnings about the App's instances that keep crashing or, if none does, about those that are unhealthy. It only reads the
// results of the instances' own checks.
func (e *Engine) HealthWarnings(ctx context.Context, seen inventory.App) app.Warnings {
	if crashes := e.CrashWarnings(ctx, seen); len(crashes) > 0 {
		return crashes
	}
	return e.unhealthyWarnings(ctx, seen)
}

// unhealthyWarnings returns a warning, with the output of the failed check, for each active instance that reports itself as unhealthy.
func (e *Engine) unhealthyWarnings(ctx context.Context, seen inventory.App) (all app.Warnings) {
	if !slices.ContainsFunc(seen.Instances(), func(i *inventory.Instance) bool { return i.Sick }) {
		return nil
	}

	project, err := inventory.ReadProject(ctx, e.Incus, e.States)
	if err != nil { // the refresh has already reported this error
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
		all = append(all, app.Warning{Title: notHealthyTitle, Text: text})
	}
	return all
}

// healthOf returns the health that an instance reports about itself. An instance counts as unhealthy while its program is waiting for something that
// it needs in order to start.
func (e *Engine) healthOf(ctx context.Context, raw incus.Instance) launcher.Health {
	if missing, err := e.Instances().WaitsFor(ctx, raw); err == nil && missing != "" {
		return launcher.Health{Status: launcher.Unhealthy, Output: "it waits for its " + missing}
	}
	return e.Instances().Health(ctx, raw)
}
