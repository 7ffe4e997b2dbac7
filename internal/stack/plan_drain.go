package stack

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file decides how replicas leave a node. They leave if the node is listed in drain_nodes or is lost (offline, and no longer waited for), or in
// order to spread evenly over the cluster again.

// canLeave reports whether the stack can continue without its instances on the node.
func (b appBuilder) canLeave(node string) bool {
	index := slices.IndexFunc(b.cluster.Copies, func(found StrandedCopy) bool { return found.Node == node })
	if index >= 0 {
		found := b.cluster.Copies[index]
		// The node is offline or evacuated, and found lists the stack's instances on it. The stack can leave if an earlier apply has already given them up
		// (abandoned them), if the node is only evacuated, or if giving them up now is safe.
		return found.WasAbandoned || !b.cluster.IsOffline(node) || b.whyCannotAbandon(found) == ""
	}

	hasInstances := b.existingServices.any(func(s *Service) bool { return slices.Contains(s.Nodes(), node) })
	return b.cluster.node(node).Online() || !hasInstances
}

// findLostNodes returns the offline nodes that the change does not wait for. An offline node may just be rebooting, so the stack waits for it until the
// user edits the stack or drain_nodes moves a replica off the node.
func (p *planner) findLostNodes() (nodes []string) {
	if p.cluster == nil || p.priorState == nil {
		return nil
	}
	// Place the replicas on trial, to see which of them drain_nodes would move.
	drained, _ := p.withPlacement(p.currentImage) // the caller reports the error

	for _, nodeCopy := range p.cluster.Copies { // one for each offline or evacuated node on which the stack has instances
		leaves := slices.Contains(p.DrainNodes, nodeCopy.Node) && drained.takesReplicaOff(nodeCopy.Node)
		if p.cluster.IsOffline(nodeCopy.Node) && p.canLeave(nodeCopy.Node) && (nodeCopy.WasAbandoned || p.priorState.Edited || leaves) {
			nodes = append(nodes, nodeCopy.Node)
		}
	}
	return nodes
}

// takesReplicaOff reports whether the placement removes an existing replica from the node.
func (b appBuilder) takesReplicaOff(node string) bool {
	return b.existingServices.any(func(s *Service) bool {
		for key, replica := range s.Observed.Replicas {
			if replica.Active != nil && replica.Active.Node == node && b.placement.Replicas[s.Name][key] != node {
				return true
			}
		}
		return false
	})
}

// warnOfStuckServices warns about services that cannot leave a drained or lost node.
func (p *planner) warnOfStuckServices() {
	for _, node := range p.DrainNodes {
		for _, name := range p.placement.ServicesOn(node) {
			if p.cluster.node(node).Online() && !p.Overrides[name].Stopped {
				p.Warnings.Addf(plan.StaysOnDrained, "service %s stays on node %s, because %s. It is down while that node is.", name, node, p.whyStays(name))
			}
		}
	}

	for _, s := range p.Project.Services {
		for _, node := range slices.Compact(slices.Sorted(maps.Values(p.placement.Waiting[s.Name]))) {
			p.Warnings.Addf("Replica waits for its node", "service %s lacks a replica, which only the offline node %s can take. "+
				"The first apply after its return creates that replica.", s.Name, node)
		}
	}
}

// whyStays returns the reason why the named service cannot leave its node, as a phrase for a warning.
func (p *planner) whyStays(name string) string {
	s := p.Project.Services[slices.IndexFunc(p.Project.Services, func(s compose.Service) bool { return s.Name == name })]
	placementOf := p.placementOf(s, p.currentImage(s))
	switch {
	case p.Node != "":
		return "the stack has the argument node"
	case placementOf.IsNodeBound: // the replicas can't leave a drained node
		return "it uses a folder or a device of that node"
	case len(s.Deploy.Constraints) > 0 || s.Deploy.MaxPerNode > 0:
		return "its placement allows no other node"
	case len(placementOf.Ties) > 0: // a tie, such as a common volume, keeps services on one node
		return "it shares that node with a service that can't leave"
	}
	return "no other node is left"
}

// waitingServices returns the existing services that have no instance after the change because their node is lost.
func (c Change) waitingServices() Services {
	all := Services{}
	for _, s := range c.Services {
		if !s.Removed() && s.existing != nil && !s.StaysStopped() && s.WaitsForNode() {
			all[s.Want.App.Name] = s.existing
		}
	}
	return all
}

// onlyChangesNodes reports whether the service gains, loses or replaces instances only because of their placement on nodes, and has no data that ties it to
// a node.
func (c Change) onlyChangesNodes(s ServiceChange) bool {
	if !c.spansCluster || s.Removed() || s.existing == nil || !s.changesReplicas() {
		return false
	}

	// KeyDigests has a digest of each key of the service in the Compose files, as last applied.
	hasSameConfig := s.keepsImage() && maps.Equal(s.existing.KeyDigests, shortDigests(s.compose.Keys)) && s.existing.Bridge == c.bridges[s.Want.App.Name]
	hasOtherReason := slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool { return t.Action == plan.Replace && !t.OnlyMoves })
	isFreeToMove := !s.hasData() || s.hasPortableData()
	return hasSameConfig && !hasOtherReason && isFreeToMove && !s.restartsDependents() && !s.observed().Halted()
}

// markMovesWithoutDowntime marks the services that can move to other nodes without downtime. It marks none if any service is down,
// because a new instance may depend on the other services.
func (p *planner) markMovesWithoutDowntime() {
	isDown := func(s ServiceChange) bool {
		return s.Plan.Has(plan.Start) || (s.Plan.Has(plan.Create) && !p.onlyChangesNodes(s))
	}
	if slices.ContainsFunc(p.Services, isDown) {
		return
	}

	for n, s := range p.Services {
		if !p.onlyChangesNodes(s) || s.whyCannotRoll() != "" { // a move needs a rolling update
			continue
		}
		onlyLoses := !s.Plan.Has(plan.Create, plan.Replace)
		// A replacement needs a second address, so that the new instance can start while the old one still runs.
		p.Services[n].movesWithoutDowntime = onlyLoses || (s.Plan.Has(plan.Replace) && p.hasSpareAddresses(*s.compose))
	}
}
