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

// This file decides which nodes need a link.

// linkSite is a place at which a stack may need a link.
type linkSite struct {
	*links.Placement
	isUsed bool // the stack has a replica on the node
	isKept bool // the link exists, and stays whether it is needed or not
}

// neededAmong returns the sites of one bridge that need a link. isOpen is set if clients on any node may use the bridge.
func neededAmong(sites []*linkSite, isOpen bool) []*linkSite {
	shared := sites[0].Bridge.Link
	if shared == nil {
		return nil
	}
	if !sites[0].Clustered {
		return sites
	}

	needed := slices.DeleteFunc(slices.Clone(sites), func(s *linkSite) bool {
		_, inTunnel := shared.Nodes[s.Node.Name]
		if len(shared.Nodes) == 0 {
			return !s.isUsed
		}
		return !inTunnel || (!isOpen && !s.isUsed && !s.isKept)
	})
	hasNames := len(sites[0].Bridge.LinkedNames()) > 0
	if len(needed) == 1 && !hasNames && !needed[0].isKept {
		return nil
	}
	return needed
}

// exists also finds a link on an offline node, which shows only its name.
func (s *linkSite) exists(project inventory.Project) bool {
	return slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return raw.Name == s.Name() })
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
		reached := &Links{Engine: e, Network: network.Network{Project: cmp.Or(e.Incus.Project(), "default"), Owner: stack}, everywhere: true}
		if err := reached.complete(ctx, client); err != nil {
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
	if !slices.ContainsFunc(l.set.Sites, func(s *links.Placement) bool { return len(s.Instances) == 0 }) {
		return nil
	}

	_, ctx, release, err := l.Engine.LockOwner(ctx, l.Network.Owner)
	if err != nil {
		return links.CauseOf(err)
	}
	defer release()
	if err := l.Provide(ctx, []plan.Request{client}, false); err != nil {
		return err
	}
	return l.Await(ctx)
}
