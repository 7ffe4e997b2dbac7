package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// LocalDataTie is the tie of all services whose data is stored on a single node. A tie is something local to a node that forces the services which use it
// onto the same node. This one makes a single node hold everything that belongs to a restore point or a backup.
const LocalDataTie = "local data"

// Service holds the facts that determine on which nodes a service runs.
type Service struct {
	Rules
	Name     string
	Replicas int
	// Ties names the node-local things that the service uses, such as LocalDataTie. A service with ties runs all its replicas on one node, together with all
	// services that share one of its ties.
	Ties []string
	// CurrentNodes maps the key of each replica that has an instance to its current node.
	CurrentNodes map[string]string
	// Rebalances is set if replicas may move just to be spread evenly, because their instances are replaced anyway or can move without downtime. Otherwise
	// a replica stays on its node as long as the rules allow.
	Rebalances bool
	// IsNodeBound is set if the replicas can't leave a drained node, for example because they use a folder or a device of that node.
	IsNodeBound bool
	// CannotExpand is set if a global service can't expand to more nodes, because no address can be allocated for them.
	CannotExpand bool
}

// Stack is the input of Place.
type Stack struct {
	Nodes      []Node
	Services   []Service
	PinnedNode string // the stack's `node` argument, which overrides all rules
	DataNode   string // the node that currently holds the local volumes; empty if there is none

	Drained    []string // nodes that get a replica only if it can't run anywhere else
	Lost       []string // offline nodes that are avoided like Drained; a replica that fits nowhere else waits for its node
	CanRestore bool     // local data on an offline, drained node can be restored elsewhere from a backup
}

// isDrainedOrLost reports whether a node is drained or lost, so that replicas should leave it.
func (s Stack) isDrainedOrLost(node string) bool {
	return slices.Contains(s.Drained, node) || slices.Contains(s.Lost, node)
}

// Placement is the result of Place: the assignment of a stack's replicas to nodes.
type Placement struct {
	DataNode string // the node for the local volumes
	// Replicas holds the node of each replica, keyed by service and replica key. The key is the ordinal, or the node for a global service.
	Replicas map[string]map[string]string
	// Waiting has the same form as Replicas. It holds the replicas without ties that can only run on a lost node, and so wait for it to return.
	Waiting map[string]map[string]string
}

// NodeOf returns the node on which a replica runs, or for which it waits.
func (p Placement) NodeOf(service, key string) string {
	return cmp.Or(p.Replicas[service][key], p.Waiting[service][key])
}

// ServicesOn returns the services that have a replica on a node.
func (p Placement) ServicesOn(node string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(p.Replicas)) {
		if slices.Contains(p.NodesOf(name), node) {
			names = append(names, name)
		}
	}
	return names
}

// NodesOf returns the nodes of a service, sorted and without duplicates.
func (p Placement) NodesOf(service string) []string {
	return slices.Compact(slices.Sorted(maps.Values(p.Replicas[service])))
}

// Place assigns a node to every replica. It first places the groups of services with ties, and then spreads the other services. It never moves a replica
// only because its node is offline.
func (s Stack) Place() (Placement, error) {
	p := Placement{DataNode: s.PinnedNode, Replicas: map[string]map[string]string{}, Waiting: map[string]map[string]string{}}
	if s.PinnedNode != "" {
		if !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Name == s.PinnedNode }) {
			return p, fmt.Errorf("the cluster has no node %q. Set node to one of %s, or remove it to use all", s.PinnedNode, joinNames(s.Nodes))
		}
		for _, service := range s.Services {
			p.Replicas[service.Name] = service.allOn(s.PinnedNode)
		}
		return p, nil
	}

	for _, g := range groupsOf(s.Services) {
		node, err := s.chooseNode(g)
		if err != nil {
			return p, err
		}
		for _, service := range g.services {
			p.Replicas[service.Name] = service.allOn(node)
		}
		if slices.Contains(g.ties, LocalDataTie) {
			p.DataNode = node
		}
	}

	// Even if no service has local data, choose a data node, because spread prefers it for the remaining replicas.
	if preferred := s.preferredNodes(s.DataNode); p.DataNode == "" && len(preferred) > 0 {
		p.DataNode = preferred[0].Name
	}

	for _, service := range s.Services {
		if p.Replicas[service.Name] != nil { // already placed with its group
			continue
		}
		nodes, err := s.spread(service, p.DataNode)
		if err != nil {
			return p, fmt.Errorf("service %q %w", service.Name, err)
		}
		// Split the result: replicas on lost nodes go into Waiting, and the others into Replicas.
		p.Replicas[service.Name] = nodes
		p.Waiting[service.Name] = maps.Clone(nodes)
		maps.DeleteFunc(p.Replicas[service.Name], func(_, node string) bool { return slices.Contains(s.Lost, node) })
		maps.DeleteFunc(p.Waiting[service.Name], func(_, node string) bool { return !slices.Contains(s.Lost, node) })
	}
	return p, s.checkArchitectures(p)
}

// allOn returns a map from replica key to node that puts all replicas of the service on one node.
func (s Service) allOn(node string) map[string]string {
	if s.Global {
		return map[string]string{node: node}
	}
	all := map[string]string{}
	for n := range s.Replicas {
		all[strconv.Itoa(n)] = node
	}
	return all
}

// preferredNodes returns the online nodes in order of preference. The node with the data comes first, so that a small stack depends on only one node.
// Nodes with Swarm's role manager come next, and drained or lost nodes last.
func (s Stack) preferredNodes(data string) []Node {
	rank := func(n Node) int {
		switch {
		case s.isDrainedOrLost(n.Name):
			return 3
		case n.Name == data:
			return 0
		case n.Manager:
			return 1
		}
		return 2
	}
	online := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return !n.Online() })
	slices.SortStableFunc(online, func(a, b Node) int { return rank(a) - rank(b) })
	return online
}

// explainNoNode returns the message for constraints that no online node meets.
func (s Stack) explainNoNode(constraints []Constraint) string {
	var texts []string
	for _, c := range constraints {
		texts = append(texts, c.String())
	}
	rules := strings.Join(slices.Compact(texts), ", ")

	meeting := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return !(Rules{Constraints: constraints}).Allows(n) })
	if len(meeting) > 0 {
		return fmt.Sprintf("only %s meets the constraints (%s), and is %s. Bring it back, or change them", meeting[0].Name, rules, meeting[0].Status)
	}
	return fmt.Sprintf("none of %s meets the constraints (%s). The manager is the node in the provider's manager_group, "+
		"and `incus cluster set NODE user.NAME=VALUE` sets a label", joinNames(s.Nodes), rules)
}

// checkArchitectures rejects a placement on nodes with different CPU architectures, because an update uses only one build of each image.
func (s Stack) checkArchitectures(p Placement) error {
	used := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return len(p.ServicesOn(n.Name)) == 0 })
	for _, n := range used {
		if first := used[0]; n.Architecture != first.Architecture {
			return fmt.Errorf("it would run on %s (%s) and on %s (%s), but a stack has one architecture. Set node, or give %s the constraint "+
				"node.platform.arch == %[2]s", first.Name, first.Architecture, n.Name, n.Architecture, strings.Join(p.ServicesOn(n.Name), ", "))
		}
	}
	return nil
}

func joinNames(nodes []Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, n.Name)
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
