package rollout

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
)

// This file has the engine's side of package redundancy: the tags that it goes by, and its verdict for a plan.

// layoutTag returns the value of app.KeyLayout after this rollout. It is empty for an App that has never had several replicas, and for a
// service, whose stack replaces the replicas of an offline node.
func (r *run) layoutTag() string {
	before := r.seen.Layout()
	if r.want.App.IsService() || (before.Revision == 0 && len(r.want.ReplicaList()) < 2) {
		return ""
	}

	layout := app.Layout{Revision: before.Revision, Group: r.want.Group, Pinned: r.want.Replicas.PerNode || r.want.Node != ""}
	layout.IsCluster = r.plan.Class.Peers()
	for _, replica := range r.want.ReplicaList() {
		layout.Replicas = append(layout.Replicas, replica.Key)
	}
	for _, t := range r.plan.Tasks {
		if t.Outdated {
			layout.Outdated = append(layout.Outdated, t.Replica.Key)
		}
	}

	if before.Revision == 0 || layout.Text() != before.Text() {
		layout.Revision++
	}
	return layout.Text()
}

// checkTag returns the value of app.KeyCheck for an instance with a configuration. It is empty for agents and links, if the instance checks
// itself, if its cluster is inspected as a whole, or if the check may contain a secret.
func (r *run) checkTag(ctx context.Context, rep *replica, config map[string]string) string {
	isOurs := app.IsAgent(config) || config[app.KeyLinkOf] != ""
	if isOurs || instance.IsWatched(config) || r.plan.Class.Rolls() || r.want.App.IsService() {
		return ""
	}
	w := health.WatchOf(ctx, r.kind, rep.next.App, config, r.want.Watch.Timing, r.want.Health.Timeout)
	return redundancy.Check{Probes: w.Probes, Timeout: w.Timeout, StartPeriod: w.StartPeriod}.Text()
}

// monitoringTags returns the tags that say how a replica's instance is checked between two applies. An empty value means no tag.
func (r *run) monitoringTags(ctx context.Context, rep *replica, config map[string]string, watch launcher.Watch) map[string]string {
	return map[string]string{launcher.WatchKey: watch.Text(), app.KeyCheck: r.checkTag(ctx, rep, config), app.KeyLayout: r.layoutTag()}
}

// avoidsTag returns the value of app.KeyAvoids for the new instance of a replica.
func (r *run) avoidsTag(rep *replica) string {
	if r.site.Mode != fleet.Cluster {
		return ""
	}

	counts := map[string]int{}
	for _, node := range r.site.Candidates(r.want.Group) {
		if node.Online() && !slices.Contains(r.want.Drained, node.Name) {
			counts[node.Name] = 0
		}
	}
	for _, other := range r.replicas {
		if other.Action != plan.Remove && other.Action != plan.Skip {
			counts[other.node]++
		}
	}

	avoids := slices.Clone(r.want.Drained)
	hasNoBetterNode := counts[rep.node] <= slices.Min(slices.Collect(maps.Values(counts)))+1
	if counts[rep.node] > 1 && hasNoBetterNode && rep.Replica.Node == "" {
		avoids = append(avoids, app.AnyNode)
	}
	return strings.Join(avoids, ",")
}

// Redundancy returns the checker that the plan and `homelabops status` use.
func (e *Engine) Redundancy() redundancy.Checker {
	return redundancy.Checker{Types: e.Types, Look: e.Look, Machine: e.Instances(), Clock: e.Clock}
}

// problemTitles has the title of the warning for each kind of problem. A plan shows a missing or an outdated replica as a change instead.
var problemTitles = map[redundancy.Kind]string{
	redundancy.Outage: "Cluster is not healthy", redundancy.Failing: "Redundancy is lost", redundancy.Crowded: "Redundancy is lost",
	redundancy.AtRisk: "Cluster is at risk",
}

// MarkFaults marks each member that the next apply should rebuild, and returns the warnings about the App's cluster. It follows MarkUnhealthy.
func (e *Engine) MarkFaults(ctx context.Context, seen inventory.App) (warnings app.Warnings) {
	found := e.Redundancy().Confirm(ctx, seen)
	found.MarkFaults(seen)

	for _, p := range redundancy.Evaluate(seen, found) {
		if _, i := seen.Find(p.Instance); i != nil && i.Fault != nil {
			p.Advice = "" // the plan says how it is rebuilt
		}
		if title := problemTitles[p.Kind]; title != "" {
			warnings.Addf(title, "%s.", p)
		}
	}
	return append(warnings, found.Warnings...)
}
