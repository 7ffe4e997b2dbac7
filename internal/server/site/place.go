package site

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file chooses the cluster node of each replica. A plan has one task (plan.Task) per replica, in which Current is the existing instance and
// Candidate is a new instance that has already been created but is not promoted yet. Leaves is set if the new instance must get another node than
// Current has. A cluster group is a named set of Incus nodes, and a drained node is one that the user wants to be free of replicas.

// AllowedNodes returns the nodes in a cluster group that the project is allowed to use, whether online or not. An empty group means all nodes.
func (s Site) AllowedNodes(group string) []fleet.Node {
	nodes := s.Nodes
	if group != "" {
		nodes = s.Group(group)
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(n fleet.Node) bool { return s.Rules.CheckNode(n.Name, n.Groups) != nil })
}

// isUsable reports whether a node is online and is among the AllowedNodes of the group.
func (s Site) isUsable(group, node string) bool {
	return slices.ContainsFunc(s.AllowedNodes(group), func(n fleet.Node) bool { return n.Name == node && n.Online() })
}

// NodeOf returns the node on which a replica will run after a task, or "" if Place has to choose the node.
func (s Site) NodeOf(t plan.Task) string {
	switch {
	case s.Mode != fleet.Cluster:
		return s.Node
	case t.Candidate != nil:
		return t.Candidate.Node
	case t.Current != nil && !t.Creates():
		return t.Current.Node
	}
	return t.Replica.Node // empty unless the configuration pins the replica to a node
}

// needsPlacement reports whether a task creates an instance whose node is not determined yet.
func (s Site) needsPlacement(t plan.Task) bool {
	return s.Mode == fleet.Cluster && t.Creates() && t.Candidate == nil && t.Replica.Node == ""
}

// staysOnNode reports whether the new instance of a replica can run on the node of its current instance.
func (s Site) staysOnNode(group string, t plan.Task) bool {
	return t.Current != nil && !t.Leaves && s.isUsable(group, t.Current.Node)
}

// FollowsData reports whether a task's new instance must run on the node that has the replica's data, in which case Place needs to know that node.
// That holds for each replica that needs a new node, unless it has a current instance of the class app.ExclusiveHolder. An update of that class stops the
// old instance before it starts the new one, and can copy the data to another node.
func (s Site) FollowsData(group string, p plan.Plan, t plan.Task) bool {
	return s.needsPlacement(t) && !s.staysOnNode(group, t) && (t.Current == nil || p.Class != app.ExclusiveHolder)
}

// Place returns the node of each replica, keyed by replica key. An existing replica stays on its node if possible. Other replicas go to the node that
// has their data, or else to the node in the cluster group with the fewest instances of the App.
//
// For the replicas for which FollowsData is true, dataNodes maps the replica key to the node that has its local volumes.
func (s Site) Place(group string, p plan.Plan, dataNodes map[string]string) (map[string]string, error) {
	instanceCounts := map[string]int{}
	for _, t := range p.Tasks {
		if t.Current != nil && t.Action != plan.Remove {
			instanceCounts[t.Current.Node]++
		} else if t.Candidate != nil {
			instanceCounts[t.Candidate.Node]++
		}
	}

	nodes := map[string]string{}
	for _, t := range p.Tasks {
		switch key, dataNode := t.Replica.Key, dataNodes[t.Replica.Key]; {
		case !s.needsPlacement(t):
			nodes[key] = s.NodeOf(t)
		case s.staysOnNode(group, t):
			nodes[key] = t.Current.Node
		case dataNode != "" && !s.isUsable(group, dataNode):
			return nil, fmt.Errorf("the data of replica %q is in a local volume on node %s, which is offline or not in the App's cluster group. "+
				"Bring the node back, or add it to the group", key, dataNode)
		default:
			nodes[key] = cmp.Or(dataNode, s.leastUsedNode(group, t, instanceCounts))
			if nodes[key] == "" {
				return nil, fmt.Errorf("no node for replica %q is online", key)
			}
			instanceCounts[nodes[key]]++
		}
	}
	return nodes, nil
}

// leastUsedNode returns the online node with the fewest instances of the App, or "" if there is none. It only picks a drained node if no other node
// is available, and never for a replica that has to leave its node.
func (s Site) leastUsedNode(group string, t plan.Task, instanceCounts map[string]int) string {
	undrained := slices.DeleteFunc(s.AllowedNodes(group), func(n fleet.Node) bool { return slices.Contains(s.Drained, n.Name) })
	if node := fleet.Spread(undrained, instanceCounts); node != "" || t.Leaves {
		return node
	}
	return fleet.Spread(s.AllowedNodes(group), instanceCounts)
}
