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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// This file decides which nodes need a link.

// neededAmong returns the sites of one bridge that need a link. isOpen is set if clients on any node may use the bridge.
func neededAmong(sites []*linkSite, isOpen bool) []*linkSite {
	shared := sites[0].bridge.Link
	if shared == nil {
		return nil
	}
	if !sites[0].clustered {
		return sites
	}

	needed := slices.DeleteFunc(slices.Clone(sites), func(s *linkSite) bool {
		_, inTunnel := shared.Nodes[s.node.Name]
		if len(shared.Nodes) == 0 {
			return !s.isUsed
		}
		return !inTunnel || (!isOpen && !s.isUsed && !s.isKept)
	})
	hasNames := len(sites[0].bridge.LinkedNames()) > 0
	if len(needed) == 1 && !hasNames && !needed[0].isKept {
		return nil
	}
	return needed
}

// exists also finds a link on an offline node, which shows only its name.
func (s *linkSite) exists(project inventory.Project) bool {
	return slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return raw.Name == s.name() })
}

// usedNodes returns the nodes that have an instance of a service, or get one.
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

// hasClients reports whether an App has a service of a stack as its upstream.
func hasClients(project inventory.Project, stack string) bool {
	services := project.OfOwner(stack)
	return slices.ContainsFunc(project.Instances, func(client incus.Instance) bool {
		upstreams := slices.Collect(maps.Values(app.Uses(client.Config)))
		isUsed := func(service incus.Instance) bool { return slices.Contains(upstreams, service.Config[app.KeyApp]) }
		return app.OwnerOf(client.Config) != stack && slices.ContainsFunc(services, isUsed)
	})
}

// Reach gives the stacks whose services an App uses their links on all nodes.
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
	for _, raw := range project.OfApp(client.App.Named()...) {
		if stack := raw.Config[app.KeyStack]; stack != "" {
			stacks[stack] = true
		}
	}
	for _, stack := range slices.Sorted(maps.Keys(stacks)) {
		links := &Links{Engine: e, Network: network.Network{Project: cmp.Or(e.Incus.Project(), "default"), Owner: stack}, everywhere: true}
		if err := links.complete(ctx, client); err != nil {
			return fmt.Errorf("stack %s: %w", stack, err)
		}
	}
	return nil
}

// complete creates the links that are missing, with the lock of their stack. They get the root disk of the client.
func (l *Links) complete(ctx context.Context, client plan.Request) error {
	if err := l.read(ctx, nil, false); err != nil {
		return err
	}
	if !slices.ContainsFunc(l.sites, func(s *linkSite) bool { return len(s.instances) == 0 }) {
		return nil
	}

	_, ctx, release, err := l.Engine.LockOwner(ctx, l.Network.Owner)
	if err != nil {
		return causeOf(err)
	}
	defer release()
	if err := l.Provide(ctx, []plan.Request{client}, false); err != nil {
		return err
	}
	return l.Await(ctx)
}
