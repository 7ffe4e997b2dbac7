package rollout

import (
	"cmp"
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/members"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// Between applies, a container runs its own health checks: the launcher, the provider's program that starts the container's process, follows the
// instructions in a tag, called the watch (launcher.Watch). This file computes that tag.

// monitoring derives the tags by which an App is checked between applies. It does nothing on the server.
type monitoring struct {
	kind renderer.Renderer
	want plan.Request
	plan plan.Plan
	seen inventory.App
	site site.Site
}

func monitoringOf(r *run) monitoring {
	return monitoring{kind: r.kind, want: r.want, plan: r.plan, seen: r.seen, site: r.site}
}

// watchOf returns the watch for a replica's instance while its rollout can still fail. config is the instance's configuration. The watch is empty if
// the instance can't check itself.
func (m monitoring) watchOf(ctx context.Context, a renderer.App, config map[string]string) launcher.Watch {
	if !instance.IsWatched(config) {
		return launcher.Watch{}
	}

	w := health.WatchOf(ctx, m.kind, a, config, m.want.Watch.Timing, m.want.Health.Timeout)
	_, isCluster := m.kind.(members.Type)
	// Only interchangeable replicas that get connections, within a stack or through published ports, can stand in for each other.
	hasIndependentReplicas := len(m.want.ReplicaList()) > 1 && !isCluster
	if hasIndependentReplicas && (m.want.App.IsService() || len(m.want.App.Ports) > 0) {
		w.Group = m.site.Project + "/" + m.want.App.Name // names the replicas that can take over each other's connections
	}
	return w
}

// committedWatchOf returns the watch for after the commit, when the rollout can no longer fail. It adds the reactions that would interfere with a health
// gate: restarting an unhealthy program, and passing its connections to another replica.
func (m monitoring) committedWatchOf(ctx context.Context, a renderer.App, spec renderer.Spec, config map[string]string) launcher.Watch {
	w := m.watchOf(ctx, a, config)
	if m.want.Watch.Restarts && m.whyNoRestart(spec, w) == "" {
		w.RestartTimeout = cmp.Or(m.want.App.Lifecycle.StopTimeout, retry.StopTimeout) // the time that the program gets to stop
	}

	for _, p := range m.want.App.Ports {
		if w.Group != "" && !p.Address.IsLoopback() {
			w.Ports = append(w.Ports, launcher.Ports{Protocol: p.Protocol, First: p.Target, Count: p.Count})
		}
	}
	return w
}

// whyNoRestart returns the reason why an unhealthy instance can't be restarted automatically, or "" if it can.
func (m monitoring) whyNoRestart(spec renderer.Spec, w launcher.Watch) string {
	switch {
	case len(w.Probes) == 0 && m.plan.Class.AllowsRolling(): // rolling updates are taken as the sign of a cluster
		return "the members of a cluster run no health check by themselves"
	case len(w.Probes) == 0:
		return "it runs no health check by itself. That takes a container image, a check with http, tcp or a command, and a project that allows " +
			"low-level settings"
	case m.site.Boot.Restart(spec) == "false":
		return "Incus doesn't restart it. Remove " + renderer.RestartKey + " from its config"
	}
	return ""
}

// restartWarnings returns a warning if on_unhealthy will have no effect. found is the image of the new instances.
func (m monitoring) restartWarnings(ctx context.Context, found image.Image) []inventory.Problem {
	for _, t := range m.plan.Tasks {
		if !m.want.Watch.Restarts || t.Action == plan.Remove || t.Action == plan.Skip {
			continue
		}
		if why := m.predictNoRestart(ctx, t, found); why != "" {
			return []inventory.Problem{inventory.Warning("Not restarted if unhealthy", "%s is not restarted, because %s", m.want.App.Name, why)}
		}
	}
	return nil
}

// predictNoRestart is like whyNoRestart, but for a plan: it predicts the watch that the replica's instance will have after task t.
func (m monitoring) predictNoRestart(ctx context.Context, t plan.Task, found image.Image) string {
	old := cmp.Or(m.seen.Replicas[t.Replica.Key], &inventory.Replica{}).Active
	// A new instance gets the tags for its image, and a watch if it is an OCI container in a project that allows raw.lxc. An existing one stays as it is.
	config := health.ImageTags(m.kind, found.Config, found.Fingerprint, old)
	isWatched := found.IsOCI && container.AllowsLowLevel(m.site)
	if !t.Creates() && old != nil {
		config = old.Config
		isWatched = instance.IsWatched(config)
	}

	var w launcher.Watch
	switch {
	case isWatched:
		w = health.WatchOf(ctx, m.kind, m.want.AppOf(t.Replica.Key), config, m.want.Watch.Timing, m.want.Health.Timeout)
	case config[launcher.Key] != "" && container.AllowsLowLevel(m.site): // it has a launcher, but one that predates watches
		return "an earlier provider has created its instance, which checks itself only after its next replacement. For that, add any variable"
	}
	return m.whyNoRestart(m.plan.Rendered[t.Replica.Key].Spec, w)
}
