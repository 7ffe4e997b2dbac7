package preflight

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file finds Apps in an Incus cluster that can't reach their upstreams, or whose replicas can't reach each other. Each node has its own copy of
// an ordinary bridge, so instances on different nodes are not connected even though their network has the same name.

// upstreamPlacement describes where the instances of an upstream App are.
type upstreamPlacement struct {
	network           string   // the network of its only NIC; empty if that is unknown, or if it has several NICs
	nodes             []string // the nodes on which its replicas run or may run
	hasPublishedPorts bool     // published ports are reachable from other nodes
}

// ConnectsToOthers reports whether this file's checks apply to an App: it has upstreams (Apps that it depends on), or its replicas connect to each other.
// It is false for a service of a stack.
func ConnectsToOthers(a renderer.App, p plan.Plan) bool {
	return !a.IsService() && (len(a.Upstreams) > 0 || replicasFormCluster(p))
}

// replicasFormCluster reports whether an App has several replicas that connect to each other, such as the members of etcd. This is the software's own
// cluster, which has nothing to do with the Incus cluster.
func replicasFormCluster(p plan.Plan) bool {
	replicaCount := len(p.Rendered)
	isClusterSoftware := p.Class.AllowsRolling() && p.Class != app.ScaleOut // it has rolling updates, and its replicas are not independent
	return isClusterSoftware && replicaCount > 1
}

// ReachProblems returns a problem if the App's replicas may be unable to reach each other or an upstream. The problem is an error for a new App, and
// only a warning if the App is already deployed or may be using the upstream's published ports.
func ReachProblems(ctx context.Context, c PlannedChange) (all []inventory.Problem) {
	if c.Site.Mode != fleet.Cluster || !ConnectsToOthers(c.Want.App, c.Plan) {
		return nil
	}
	name, ownNodes := c.Want.App.Name, c.ownNodes()
	networks := c.plannedNetworks(ctx, c.Want.App)

	if bridge := soleNetwork(networks); replicasFormCluster(c.Plan) && len(ownNodes) > 1 && c.isNodeLocalBridge(ctx, bridge) {
		const needsDirectAccess = true
		all = append(all, c.unreachableProblem(needsDirectAccess, "its replicas can't reach each other on another node, "+adviceOnBridge(bridge, name)))
	}

	upstreamNames := c.Want.App.Named()
	for _, upstream := range upstreamNames {
		placement := c.placementOf(ctx, upstream)
		if mayBeApart := len(placement.nodes) > 0 && len(union(ownNodes, placement.nodes)) > 1; !mayBeApart || placement.network == "" {
			continue
		}

		prefix := fmt.Sprintf("it can't reach upstream %s on another node, ", upstream)
		usesReplicaAddresses := c.Kind.Type().TracksReplicas()
		needsDirectAccess := usesReplicaAddresses || !placement.hasPublishedPorts
		isOnOtherNetworks := len(networks) > 0 && !slices.Contains(networks, placement.network)
		switch {
		case c.isNodeLocalBridge(ctx, placement.network):
			all = append(all, c.unreachableProblem(needsDirectAccess, prefix+adviceOnBridge(placement.network, name, upstream)))
		case isOnOtherNetworks && c.isHomelabopsNetwork(ctx, placement.network):
			all = append(all, c.unreachableProblem(needsDirectAccess, prefix+adviceOnNetwork(placement.network)))
		}
	}
	return all
}

func adviceOnBridge(bridge string, apps ...string) string {
	return fmt.Sprintf("because each node has its own copy of the bridge %s. Add a network that spans the nodes:\n\n"+
		"  resource \"homelabops_network\" \"apps\" {\n    name = \"hl-apps\"\n  }\n\n"+
		"Then add this line to %s, or to their module:\n\n  network = homelabops_network.apps.name", bridge, inventory.Joined(apps))
}

func adviceOnNetwork(network string) string {
	return fmt.Sprintf("because it is not on network %s. Give it the same `network` as its upstream.", network)
}

// unreachableProblem returns an error with the given text if the App is new and needsDirectAccess is set, and otherwise a warning. needsDirectAccess means
// that the App must connect to the addresses of the other instances, and can't use published ports instead.
func (c PlannedChange) unreachableProblem(needsDirectAccess bool, text string) inventory.Problem {
	text += "\n\nSee " + app.ManualURL + "guides/clusters.md#connect-the-nodes"
	if isDeployed := !c.Want.Prior.New || c.Want.Prior.Replaced || c.Seen.First() != nil; isDeployed || !needsDirectAccess {
		return inventory.Warning("Apps can't reach each other", "%s", text)
	}
	return inventory.Refusal("%s", text)
}

// union returns the sorted union of the lists.
func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// ownNodes returns the nodes on which the App may have a replica after the apply.
func (c PlannedChange) ownNodes() (nodes []string) {
	for _, t := range c.Plan.Tasks {
		if t.Action != plan.Remove {
			node := cmp.Or(c.expectedNode(c.refreshed(t)), c.Want.Node)
			nodes = union(nodes, c.possibleNodes(node, c.Want.Group))
		}
	}
	return nodes
}

// possibleNodes returns node if it is set, and otherwise all nodes of the cluster group on which a replica may be placed.
func (c PlannedChange) possibleNodes(node, group string) (nodes []string) {
	if node != "" {
		return []string{node}
	}
	for _, candidate := range c.Site.AllowedNodes(group) {
		nodes = append(nodes, candidate.Name)
	}
	return nodes
}

// placementOf returns the placement of an upstream App after the apply: the planned one if the upstream is in the same Terraform plan, and otherwise
// the current one. The result is zero if the placement is unknown, and for a service of a stack, which bridgeProblems checks.
func (c PlannedChange) placementOf(ctx context.Context, name string) (placement upstreamPlacement) {
	nodeByReplica := map[string]string{}
	for _, raw := range c.Seen.Project.OfApp(name) {
		if raw.Config[app.KeyStack] != "" {
			return upstreamPlacement{}
		}
		nodeByReplica[raw.Config[app.KeyReplica]] = raw.Location
		placement.network = soleNetwork(networksOf(raw.ExpandedDevices))
		placement.nodes = union(placement.nodes, []string{raw.Location})
		placement.hasPublishedPorts = len(app.PortsOf(raw.Config)) > 0
	}

	planned, isPlanned := c.Want.Others.Placed[name]
	if !isPlanned {
		return placement
	}
	if planned == nil { // its network or nodes are unknown until the apply
		return upstreamPlacement{}
	}

	placement = upstreamPlacement{network: soleNetwork(c.plannedNetworks(ctx, planned.App)), hasPublishedPorts: len(planned.App.Ports) > 0}
	for _, replica := range planned.ReplicaList() {
		node := cmp.Or(replica.Node, nodeByReplica[replica.Key])
		placement.nodes = union(placement.nodes, c.possibleNodes(node, planned.Group))
	}
	return placement
}

// plannedNetworks returns the network of each NIC that a new instance of an App would have. It returns nil if a profile can't be read.
func (c PlannedChange) plannedNetworks(ctx context.Context, a renderer.App) []string {
	spec := renderer.Base(a, app.Identity{})
	appSite := c.Site
	appSite.Profiles = nil
	for _, name := range spec.Profiles {
		profile, _, err := c.Incus.GetProfile(ctx, name)
		if err != nil {
			return nil
		}
		appSite.Profiles = append(appSite.Profiles, *profile)
	}

	_, devices := appSite.Expand(spec)
	return networksOf(devices)
}

// networksOf returns the managed network of each NIC among the devices, with "" for a NIC that is on no managed network.
func networksOf(devices map[string]map[string]string) (networks []string) {
	for _, device := range devices {
		if device["type"] == "nic" {
			networks = append(networks, app.NetworkOf(device))
		}
	}
	return networks
}

// soleNetwork returns the only element of networks, or "" if there are none or several.
func soleNetwork(networks []string) string {
	if len(networks) != 1 {
		return ""
	}
	return networks[0]
}

// isHomelabopsNetwork reports whether a network is a homelabops_network, now or after the apply. Such a network connects the nodes, but only for
// the instances that are on it: it doesn't carry responses to a client on another network and node.
func (c PlannedChange) isHomelabopsNetwork(ctx context.Context, name string) bool {
	bridge, err := c.getNetwork(ctx, name)
	if err != nil { // the same Terraform plan may create the network
		return slices.Contains(c.Want.Others.Networks, name)
	}
	return bridge.Config[app.KeyNetwork] != ""
}

// isNodeLocalBridge reports whether a network is a plain bridge whose copies on the nodes are not connected to each other. It returns false if the
// network can't be read.
func (c PlannedChange) isNodeLocalBridge(ctx context.Context, name string) bool {
	if name == "" {
		return false
	}
	for _, node := range c.Site.Nodes {
		if node.Status == app.NodeOffline {
			continue
		}
		bridge, ports, err := c.Incus.UseTarget(node.Name).GetNetworkOnMember(ctx, name)
		if err != nil || (network.BridgeCopy{Network: *bridge, Ports: ports}).MaySpan() {
			return false
		}
	}
	return true
}
