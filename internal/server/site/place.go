package site

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Candidates returns the nodes that may get an instance of a cluster group, or of any group if group is empty.
func (s Site) Candidates(group string) []fleet.Node {
	nodes := s.Nodes
	if group != "" {
		nodes = s.Group(group)
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(n fleet.Node) bool { return s.Rules.CheckNode(n.Name, n.Groups) != nil })
}

func (s Site) usable(group, node string) bool {
	return slices.ContainsFunc(s.Candidates(group), func(n fleet.Node) bool { return n.Name == node && n.Online() })
}

// NodeOf returns the node of a replica's instance after a task; empty if Place has to choose it.
func (s Site) NodeOf(t plan.Task) string {
	switch {
	case s.Mode != fleet.Cluster:
		return s.Node
	case t.Candidate != nil:
		return t.Candidate.Node
	case t.Current != nil && !t.Creates():
		return t.Current.Node
	}
	return t.Replica.Node
}

func (s Site) unplaced(t plan.Task) bool {
	return s.Mode == fleet.Cluster && t.Creates() && t.Candidate == nil && t.Replica.Node == ""
}

func (s Site) stays(group string, t plan.Task) bool {
	return t.Current != nil && !t.Leaves && s.usable(group, t.Current.Node)
}

// FollowsData reports whether Place needs to know which node has the data of a task's replica. A new instance must run on that node. Only
// a recreate update copies data to another node.
func (s Site) FollowsData(group string, p plan.Plan, t plan.Task) bool {
	return s.unplaced(t) && !s.stays(group, t) && (t.Current == nil || p.Class != app.ExclusiveHolder)
}

// Place returns the node of each replica, by replica key. An existing replica stays on its node if possible. Other replicas go to the node
// that has their data, or else to the node of the cluster group with the fewest instances of the App. dataNodes has the nodes with local
// volumes of the replicas for which FollowsData is true.
func (s Site) Place(group string, p plan.Plan, dataNodes map[string]string) (map[string]string, error) {
	taken := map[string]int{}
	for _, t := range p.Tasks {
		if t.Current != nil && t.Action != plan.Remove {
			taken[t.Current.Node]++
		} else if t.Candidate != nil {
			taken[t.Candidate.Node]++
		}
	}
	nodes := map[string]string{}
	for _, t := range p.Tasks {
		switch key, data := t.Replica.Key, dataNodes[t.Replica.Key]; {
		case !s.unplaced(t):
			nodes[key] = s.NodeOf(t)
		case s.stays(group, t):
			nodes[key] = t.Current.Node
		case data != "" && !s.usable(group, data):
			return nil, fmt.Errorf("the data of replica %q is in a local volume on node %s, which is offline or not in the App's cluster group. "+
				"Bring the node back, or add it to the group", key, data)
		default:
			nodes[key] = cmp.Or(data, s.spread(group, t, taken))
			if nodes[key] == "" {
				return nil, fmt.Errorf("no node for replica %q is online", key)
			}
			taken[nodes[key]]++
		}
	}
	return nodes, nil
}

// spread returns the node for a new instance. That is a drained one only if a new replica has no other.
func (s Site) spread(group string, t plan.Task, taken map[string]int) string {
	open := slices.DeleteFunc(s.Candidates(group), func(n fleet.Node) bool { return slices.Contains(s.Drained, n.Name) })
	if node := fleet.Spread(open, taken); node != "" || t.Leaves {
		return node
	}
	return fleet.Spread(s.Candidates(group), taken)
}
