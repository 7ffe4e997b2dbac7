package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file decides which nodes need a link: the helper container on a stack's bridge that resolves the names of replicas and tunnels packets to other
// nodes.

// linkCandidate is a combination of bridge and node that may need a link.
type linkCandidate struct {
	*links.Placement
	hasReplica bool // the stack has a replica on the node
	mustBeKept bool // the link exists, and must be kept even if it isn't needed
}

// selectNeededLinks returns the candidates that need a link. All candidates belong to the same bridge. servesAllNodes means that clients on any node may
// use the bridge, so that nodes without a replica need a link too.
func selectNeededLinks(candidates []*linkCandidate, servesAllNodes bool) []*linkCandidate {
	settings := candidates[0].Bridge.Link
	if settings == nil { // no DNS name of the bridge stands for several replicas, and the bridge doesn't span nodes
		return nil
	}
	if !candidates[0].Clustered { // a standalone server
		return candidates
	}

	isNeeded := func(s *linkCandidate) bool {
		_, inTunnel := settings.Nodes[s.Node.Name]
		if len(settings.Nodes) == 0 { // there is no tunnel, so a link only serves the replicas on its own node
			return s.hasReplica
		}
		return inTunnel && (servesAllNodes || s.hasReplica || s.mustBeKept)
	}
	needed := slices.DeleteFunc(slices.Clone(candidates), func(s *linkCandidate) bool { return !isNeeded(s) })

	// A single link has no peer to tunnel to, so it is only useful for resolving names.
	hasNames := len(candidates[0].Bridge.LinkedNames()) > 0
	if len(needed) == 1 && !hasNames && !needed[0].mustBeKept {
		return nil
	}
	return needed
}

// exists reports whether the link's instance exists. It compares names, because the name is all that is known about a link on an offline node.
func (s *linkCandidate) exists(project inventory.Project) bool {
	return slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return raw.Name == s.Name() })
}

// usedNodes returns the nodes of the existing instances and of the planned replicas. The result may contain duplicates.
func usedNodes(services []incus.Instance, planned []plan.Request) (nodes []string) {
	for _, raw := range services {
		nodes = append(nodes, raw.Location)
	}
	for _, want := range planned {
		for _, replica := range want.ReplicaList() {
			nodes = append(nodes, replica.Node)
		}
	}
	return nodes
}

// hasClients reports whether an App outside the stack uses one of the stack's services as an upstream.
func hasClients(project inventory.Project, stack string) bool {
	services := project.OfOwner(stack)
	return slices.ContainsFunc(project.Instances, func(client incus.Instance) bool {
		upstreams := slices.Collect(maps.Values(app.Uses(client.Config)))
		isUsed := func(service incus.Instance) bool { return slices.Contains(upstreams, service.Config[app.KeyApp]) }
		return app.StackOf(client.Config) != stack && slices.ContainsFunc(services, isUsed)
	})
}

// Reach creates the missing links of the stacks whose services an App uses, so that this App (client) can reach them from any node of a cluster.
func Reach(ctx context.Context, e *rollout.Engine, client plan.Request) error {
	server, err := e.Incus.GetServer(ctx)
	if err != nil || !server.Environment.ServerClustered {
		return err
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	stacks := map[string]bool{}
	upstreams := client.App.Named()
	for _, raw := range project.OfApp(upstreams...) {
		if stack := raw.Config[app.KeyStack]; stack != "" {
			stacks[stack] = true
		}
	}
	for _, stack := range slices.Sorted(maps.Keys(stacks)) {
		reached := &Links{Engine: e, Network: network.Network{Project: cmp.Or(e.Incus.Project(), "default"), Owner: stack}, needsAllNodes: true}
		if err := reached.createMissing(ctx, client); err != nil {
			return fmt.Errorf("stack %s: %w", stack, err)
		}
	}
	return nil
}

// createMissing takes the stack's lock and creates the missing links, if there are any. New links use the same storage pool as the client's root disk.
func (l *Links) createMissing(ctx context.Context, client plan.Request) error {
	if err := l.Load(ctx); err != nil {
		return err
	}
	onlineLinks := l.set.Online
	if !slices.ContainsFunc(onlineLinks, func(s *links.Placement) bool { return len(s.Instances) == 0 }) {
		return nil
	}

	_, ctx, release, err := l.Engine.LockOwner(ctx, l.Network.Owner)
	if err != nil {
		return links.CauseOf(err)
	}
	defer release()
	if err := l.Provide(ctx, []plan.Request{client}, existingOnly); err != nil {
		return err
	}
	return l.Await(ctx)
}
