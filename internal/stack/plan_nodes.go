package stack

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file assigns replicas to cluster nodes. It prepares the input for package placement, which makes the decision, and applies the result.
// Services with a common "tie", such as a local volume, must share a node. A global service has one replica on each node.

// withPlacement returns a copy of b in which the storage of each volume, the addressing mode and the node of each replica are decided. imageOf returns
// the metadata of a service's image.
func (b appBuilder) withPlacement(imageOf func(compose.Service) compose.Image) (appBuilder, error) {
	// A service whose name resolves to all of its replicas (Pooled) needs fixed addresses.
	b.hasFixedAddresses = slices.ContainsFunc(b.Project.Services, func(s compose.Service) bool { return s.Deploy.Pooled })
	if b.cluster == nil {
		b.hasFixedAddresses = b.hasFixedAddresses || b.prefersFixedAddresses()
		return b, nil
	}
	if b.Network.Uplink != "" && b.Node == "" {
		return b, errors.New("with uplink, all services run on one node. Set node, or remove uplink to use all nodes")
	}

	b, err := b.withStorageChoices(imageOf)
	if err != nil {
		return b, err
	}
	b.spansCluster = b.shouldSpanCluster()
	b.hasFixedAddresses = b.hasFixedAddresses || b.spansCluster || b.prefersFixedAddresses()

	input, err := b.placementInput(imageOf)
	if err != nil {
		return b, err
	}
	b.placement, err = input.Place()
	return b, err
}

// hasOfflineNode reports whether any node of the cluster is offline. Incus then refuses to change a bridge, so changes to the stack's network must wait.
func (b appBuilder) hasOfflineNode() bool { return b.cluster != nil && len(b.cluster.Offline()) > 0 }

// shouldSpanCluster reports whether the stack's network reaches all nodes, which is the case unless `node` is set. If the user has just set `node`, the
// network keeps spanning the cluster until all nodes are online.
func (b appBuilder) shouldSpanCluster() bool {
	if b.Node == "" {
		return true
	}
	hasSpanned := b.existingServices.any(func(s *Service) bool { return s.SpansCluster })
	return hasSpanned && b.hasOfflineNode()
}

// prefersFixedAddresses reports whether a stack on a single node uses fixed addresses. With fixed addresses, DNS names keep resolving while an instance
// is stopped, and a failover requires them. On a cluster, a stack only switches to them while all nodes are online.
func (b appBuilder) prefersFixedAddresses() bool {
	if b.existingServices.any(func(s *Service) bool { return s.HasFixedAddresses }) {
		return true
	}

	isOnOverlay := b.Network.Uplink != "" // OVN assigns its own addresses
	return !isOnOverlay && !b.hasOfflineNode()
}

// placementInput describes the stack for package placement.
func (b appBuilder) placementInput(imageOf func(compose.Service) compose.Image) (placement.Stack, error) {
	input := placement.Stack{Nodes: b.cluster.Nodes, PinnedNode: b.Node, DataNode: b.cluster.DataNode, Lost: b.lostNodes}
	input.Drained = slices.DeleteFunc(slices.Clone(b.DrainNodes), func(node string) bool { return !b.canLeave(node) })
	input.CanRestore = b.RestoresBackup || b.StartsEmpty

	for _, s := range b.Project.Services {
		if s.Unplaceable != nil && b.Node == "" { // `node` overrides the file's constraints
			return input, s.Unplaceable
		}
		input.Services = append(input.Services, b.placementOf(s, imageOf(s)))
	}
	return input, nil
}

// placementOf describes one service for package placement.
func (b appBuilder) placementOf(s compose.Service, image compose.Image) placement.Service {
	p := placement.Service{Rules: s.Deploy.Rules, Name: s.Name, Replicas: s.App.Replicas, Ties: b.tiesOf(s, image), CurrentNodes: map[string]string{}}
	p.Global = p.Global && b.spansCluster // a stack that is pinned to one node has no replica on the others
	before := b.existingServices[s.App.Name]
	if before == nil {
		return p
	}

	for key, replica := range before.Observed.Replicas {
		if replica.Active != nil {
			p.CurrentNodes[key] = replica.Active.Node
		}
	}
	p.CannotExpand = p.Global && b.hasOfflineNode() // no address could be allocated for another node
	p.Rebalances = b.mayRebalance(s, before)

	// A bound replica stays on its node even if the user drains that node (drain_nodes). There are two cases:
	//   - A service without ties is bound if it is stopped, because it then starts no instance elsewhere.
	//   - A service with ties moves together with the services it is tied to. It is bound only if it uses a folder or a device of its node.
	if len(p.Ties) == 0 {
		p.IsNodeBound = b.Overrides[s.Name].Stopped
	} else {
		p.IsNodeBound = len(b.nodeResourcesOf(s)) > 0
	}
	return p
}

// mayRebalance reports whether replicas may move just to be spread more evenly. That is only allowed if it causes no additional downtime.
func (b appBuilder) mayRebalance(s compose.Service, before *Service) bool {
	isReplacedAnyway := !before.SpansCluster || !maps.Equal(before.KeyDigests, shortDigests(s.Keys))
	if isReplacedAnyway {
		return true
	}

	keepsRunning := !b.Overrides[s.Name].Stopped && s.Ends == ""            // neither stopped nor a job that exits
	startsBesideOld := before.HasSpareIPs && len(b.nodeResourcesOf(s)) == 0 // a second instance gets an address, and needs nothing from the old node
	restartsOthers := s.Followed
	return keepsRunning && startsBesideOld && !restartsOthers
}

// warnOfManagers warns if the constraint node.role == manager matches several nodes. Docker allows that, but the user may be relying on the address
// or the disk of one particular node.
func (p *planner) warnOfManagers() {
	var managers, services []string
	for _, node := range p.cluster.Nodes {
		if node.Manager {
			managers = append(managers, node.Name)
		}
	}
	for _, s := range p.Project.Services {
		if pin, isPinned := s.Deploy.Pin(); isPinned && pin.Key == "node.role" {
			services = append(services, s.Name)
		}
	}

	if len(managers) > 1 && len(services) > 0 && p.Node == "" {
		p.Warnings.Add(app.Warning{Title: "Several manager nodes", About: services, Text: "node.role == manager fits " + inventory.Joined(managers) +
			", so each of these may get the service and its ports. Apps refuse such a group. Keep one node in it with `incus cluster group remove`, " +
			"or use node.hostname."})
	}
}

// setReplicas sets the replicas of a service in want. Each replica gets its node, the fence (a profile that keeps its instance from starting if
// the node is abandoned), and the names that abandoned instances still occupy. The stack abandons the instances on an offline node when it starts
// their replacements elsewhere.
func (b appBuilder) setReplicas(s compose.Service, want *plan.DesiredState) {
	want.SharesSafely = s.Deploy.SharesSafely
	if s.Deploy.Global && b.spansCluster {
		want.Replicas = app.Replicas{PerNode: true}
		want.Nodes = b.nodesOfGlobal(s.Name)
	}
	want.Node = cmp.Or(b.placement.DataNode, b.Node)

	want.Spots = map[string]plan.Placement{}
	for _, replica := range want.ReplicaList() {
		replicaPlacement := plan.Placement{Node: b.placement.NodeOf(s.Name, replica.Key)}
		replicaPlacement.Reserved = slices.DeleteFunc(slices.Clone(b.abandonedNames), func(name string) bool { return !mayBelongTo(s.App.Name, name) })
		if b.hasFixedAddresses && replicaPlacement.Node != "" {
			replicaPlacement.Fence = app.FenceName(b.Network.Project, b.Input.Name, replicaPlacement.Node)
		}
		want.Spots[replica.Key] = replicaPlacement
	}
}

// nodesOfGlobal returns the nodes of a global service (one replica per node), including the offline nodes that it waits for.
func (b appBuilder) nodesOfGlobal(service string) []string {
	nodes := slices.AppendSeq(b.placement.NodesOf(service), maps.Values(b.placement.Waiting[service]))
	return slices.Sorted(slices.Values(nodes))
}

// leavesNode reports whether an instance of the service is replaced by one on another node.
func (s ServiceChange) leavesNode() bool {
	return slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool {
		return t.Action == plan.Replace && s.Want.Spots[t.Replica.Key].Node != "" && t.Current.Node != t.Replica.Node
	})
}

// OnCluster reports whether the server is a cluster.
func (b appBuilder) OnCluster() bool { return b.cluster != nil }

// movesData reports whether the stack's local volumes move to another node. Volumes on an abandoned node do not move.
func (c Change) movesData() bool {
	if c.cluster == nil || c.cluster.DataNode == "" {
		return false
	}

	isGivenUp := slices.ContainsFunc(c.copiesToAbandon, func(found StrandedCopy) bool { return found.Node == c.cluster.DataNode })
	return c.cluster.DataNode != c.placement.DataNode && !isGivenUp
}
