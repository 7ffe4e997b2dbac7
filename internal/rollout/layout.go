package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
)

// Package redundancy checks between applies whether an App has all its replicas and would survive the next fault. It works from tags on the
// instances. This file computes those tags during a rollout.
//
// In this file, "cluster" means an App whose replicas work together, such as PostgreSQL or etcd. Only fleet.Cluster means a cluster of Incus nodes.

// layoutTag returns the value of app.KeyLayout, which lists the replicas that the App should have after this rollout. It is empty for an App that
// has never had several replicas. It is also empty for a Compose service, because its stack replaces the replicas of an offline node.
func (m monitoring) layoutTag() string {
	before := m.seen.Layout() // its Revision is 0 if no layout is stored
	if m.want.App.IsService() || (before.Revision == 0 && len(m.want.ReplicaList()) < 2) {
		return ""
	}

	layout := app.Layout{Revision: before.Revision, Group: m.want.Group, Pinned: m.want.Replicas.PerNode || m.want.Node != ""}
	layout.IsCluster = m.plan.Class.Peers() // the replicas replicate data among themselves
	for _, replica := range m.want.ReplicaList() {
		layout.Replicas = append(layout.Replicas, replica.Key)
	}
	for _, t := range m.plan.Tasks {
		if t.Outdated { // the replica misses this update, because its node is offline
			layout.Outdated = append(layout.Outdated, t.Replica.Key)
		}
	}

	// An instance on an offline node keeps its old tag, so readers trust the layout with the highest revision.
	if before.Revision == 0 || layout.Text() != before.Text() {
		layout.Revision++
	}
	return layout.Text()
}

// checkTag returns the value of app.KeyCheck, which describes an instance's health check so that it can be run from outside. config is the
// instance's configuration. The value is empty for:
//   - the provider's own helper instances: agents, and the links that connect nodes to a network;
//   - an instance that checks itself;
//   - a cluster, which is inspected as a whole;
//   - a Compose service, whose check may contain a secret.
func (m monitoring) checkTag(ctx context.Context, a renderer.App, config map[string]string) string {
	isHelper := app.IsAgent(config) || config[app.KeyLinkOf] != ""
	checksItself := instance.IsWatched(config)
	isCluster := m.plan.Class.AllowsRolling() // the classes of Peers, and also app.ScaleOut
	if isHelper || checksItself || isCluster || m.want.App.IsService() {
		return ""
	}
	w := health.WatchOf(ctx, m.kind, a, config, m.want.Watch.Timing, m.want.Health.Timeout)
	return redundancy.Check{Probes: w.Probes, Timeout: w.Timeout, StartPeriod: w.StartPeriod}.Text()
}

// tags returns the tags that describe how a replica's instance is checked between applies. An empty value means that the tag is absent.
// watch is the health check that the instance runs by itself.
func (m monitoring) tags(ctx context.Context, a renderer.App, config map[string]string, watch launcher.Watch) map[string]string {
	return map[string]string{launcher.WatchKey: watch.Text(), app.KeyCheck: m.checkTag(ctx, a, config), app.KeyLayout: m.layoutTag()}
}
