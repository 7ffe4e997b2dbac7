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

// This file finds the Apps that can't reach each other, because each node has its own copy of their bridge.

// target is an App that instances connect to.
type target struct {
	network string   // of its only network device; empty if that is unknown, or if it has several
	nodes   []string // on which its replicas run, or may run
	hasDoor bool     // it has ports, which other nodes reach
}

// NeedsReach reports whether the instances of an App connect to other instances.
func NeedsReach(a renderer.App, p plan.Plan) bool {
	return !a.IsService() && (len(a.Upstreams) > 0 || hasMembers(p))
}

func hasMembers(p plan.Plan) bool {
	return p.Class.Rolls() && p.Class != app.ScaleOut && len(p.Rendered) > 1
}

// ReachProblems refuses the plan of a new App whose upstreams or members may be out of its reach. For a deployed App, it returns notices.
func ReachProblems(ctx context.Context, c PlannedChange) (all []inventory.Problem) {
	if c.Site.Mode != fleet.Cluster || !NeedsReach(c.Want.App, c.Plan) {
		return nil
	}
	name, own := c.Want.App.Name, c.ownNodes()
	networks := c.plannedNetworks(ctx, c.Want.App)

	if bridge := only(networks); hasMembers(c.Plan) && len(own) > 1 && c.staysOnItsNode(ctx, bridge) {
		all = append(all, c.unreached(true, "its replicas can't reach each other on another node, "+adviceOnBridge(bridge, name)))
	}
	for _, upstream := range c.Want.App.Named() {
		to := c.targetOf(ctx, upstream)
		if mayBeApart := len(to.nodes) > 0 && len(distinct(own, to.nodes)) > 1; !mayBeApart || to.network == "" {
			continue
		}

		what := fmt.Sprintf("it can't reach upstream %s on another node, ", upstream)
		isSure := c.Kind.Type().TracksReplicas() || !to.hasDoor
		switch {
		case c.staysOnItsNode(ctx, to.network):
			all = append(all, c.unreached(isSure, what+adviceOnBridge(to.network, name, upstream)))
		case len(networks) > 0 && !slices.Contains(networks, to.network) && c.isForApps(ctx, to.network):
			all = append(all, c.unreached(isSure, what+adviceOnNetwork(to.network)))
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

func (c PlannedChange) unreached(isSure bool, text string) inventory.Problem {
	text += "\n\nSee " + app.Manual + "guides/clusters.md#connect-the-nodes"
	if isDeployed := !c.Want.Prior.New || c.Want.Prior.Replaced || c.Seen.First() != nil; isDeployed || !isSure {
		return inventory.Warning("Apps can't reach each other", "%s", text)
	}
	return inventory.Refusal("%s", text)
}

func distinct(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// ownNodes returns the nodes on which the App may have a replica after the apply.
func (c PlannedChange) ownNodes() (nodes []string) {
	for _, t := range c.Plan.Tasks {
		if t.Action != plan.Remove {
			node := cmp.Or(c.expectedNode(c.refreshed(t)), c.Want.Node)
			nodes = distinct(nodes, c.nodesFor(node, c.Want.Group))
		}
	}
	return nodes
}

// nodesFor returns the node of a replica, or if that is empty, all that it may get.
func (c PlannedChange) nodesFor(node, group string) (nodes []string) {
	if node != "" {
		return []string{node}
	}
	for _, candidate := range c.Site.Candidates(group) {
		nodes = append(nodes, candidate.Name)
	}
	return nodes
}

// targetOf returns an upstream as it will be after the apply. It is zero for a service of a stack; see bridgeProblems.
func (c PlannedChange) targetOf(ctx context.Context, name string) (to target) {
	located := map[string]string{}
	for _, raw := range c.Seen.Project.OfApp(name) {
		if raw.Config[app.KeyStack] != "" {
			return target{}
		}
		located[raw.Config[app.KeyReplica]] = raw.Location
		to.network = only(networksOf(raw.ExpandedDevices))
		to.nodes = distinct(to.nodes, []string{raw.Location})
		to.hasDoor = len(app.PortsOf(raw.Config)) > 0
	}

	planned, isPlanned := c.Want.Others.Placed[name]
	if !isPlanned {
		return to
	}
	if planned == nil {
		return target{}
	}

	to = target{network: only(c.plannedNetworks(ctx, planned.App)), hasDoor: len(planned.App.Ports) > 0}
	for _, replica := range planned.ReplicaList() {
		node := cmp.Or(replica.Node, located[replica.Key])
		to.nodes = distinct(to.nodes, c.nodesFor(node, planned.Group))
	}
	return to
}

// plannedNetworks is networksOf for the new instances of an App. It is empty if a profile can't be read.
func (c PlannedChange) plannedNetworks(ctx context.Context, a renderer.App) []string {
	spec := renderer.Base(a, app.Identity{})
	at := c.Site
	at.Profiles = nil
	for _, name := range spec.Profiles {
		profile, _, err := c.Incus.GetProfile(ctx, name)
		if err != nil {
			return nil
		}
		at.Profiles = append(at.Profiles, *profile)
	}

	_, devices := at.Expand(spec)
	return networksOf(devices)
}

// networksOf returns the managed network of each network device, or "" if it has none.
func networksOf(devices map[string]map[string]string) (networks []string) {
	for _, device := range devices {
		if device["type"] == "nic" {
			networks = append(networks, device["network"])
		}
	}
	return networks
}

func only(networks []string) string {
	if len(networks) != 1 {
		return ""
	}
	return networks[0]
}

// isForApps reports whether a network is a homelabops_network, now or after the apply. Its links carry no answers to other networks.
func (c PlannedChange) isForApps(ctx context.Context, name string) bool {
	bridge, err := c.network(ctx, name)
	if err != nil {
		return slices.Contains(c.Want.Others.Networks, name)
	}
	return bridge.Config[app.KeyNetwork] != ""
}

// staysOnItsNode is false for a network that can't be read.
func (c PlannedChange) staysOnItsNode(ctx context.Context, name string) bool {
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
