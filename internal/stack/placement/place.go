package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Local is the tie of all services whose data is on one node. That node has all of a restore point, and of a backup.
const Local = "local data"

// Service holds the facts that decide the nodes of a service.
type Service struct {
	Rules
	Name     string
	Replicas int
	// Ties names what the service has in common with others on its node, such as Local. All its replicas then run there.
	Ties []string
	// Present has the node of each replica that has an instance, by its key.
	Present map[string]string
	// Rebalances is set if its instances are replaced anyway, or move without downtime. Otherwise, a replica stays where it is allowed to.
	Rebalances bool
	// Bound is set if a replica can't leave a drained node, because it needs what only that node has.
	Bound bool
	// KeepsNodes is set if a global service can get no address for a further node.
	KeepsNodes bool
}

// Stack is the input of Place.
type Stack struct {
	Nodes    []Node
	Services []Service
	Pinned   string // the argument node, which takes the place of all rules
	Data     string // the node that has the local volumes; empty for none

	Drained  []string // a replica runs there only if it can't run elsewhere
	Lost     []string // like Drained, but these are offline, and a replica without local data waits for them instead
	Restores bool     // local data can start elsewhere without its drained node, from a backup
}

// avoids reports whether replicas have to leave a node.
func (s Stack) avoids(node string) bool {
	return slices.Contains(s.Drained, node) || slices.Contains(s.Lost, node)
}

// Placement is the nodes of a stack.
type Placement struct {
	Data     string                       // the node for the local volumes
	Replicas map[string]map[string]string // the node of each replica, by service and key. The key of a global replica is its node.
	// Waiting is like Replicas, for those that can run only on a lost node.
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

// NodesOf returns the nodes of a service, each one once.
func (p Placement) NodesOf(service string) []string {
	return slices.Compact(slices.Sorted(maps.Values(p.Replicas[service])))
}

// Place returns the nodes of all replicas. It takes none from a node only because that is offline.
func (s Stack) Place() (Placement, error) {
	p := Placement{Data: s.Pinned, Replicas: map[string]map[string]string{}, Waiting: map[string]map[string]string{}}
	if s.Pinned != "" {
		if !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Name == s.Pinned }) {
			return p, fmt.Errorf("the cluster has no node %q. Set node to one of %s, or remove it to use all", s.Pinned, names(s.Nodes))
		}
		for _, service := range s.Services {
			p.Replicas[service.Name] = service.allOn(s.Pinned)
		}
		return p, nil
	}
	for _, g := range groupsOf(s.Services) {
		node, err := s.nodeOf(g)
		if err != nil {
			return p, err
		}
		for _, service := range g.services {
			p.Replicas[service.Name] = service.allOn(node)
		}
		if slices.Contains(g.ties, Local) {
			p.Data = node
		}
	}
	if preferred := s.preferred(s.Data); p.Data == "" && len(preferred) > 0 {
		p.Data = preferred[0].Name
	}
	for _, service := range s.Services {
		if p.Replicas[service.Name] != nil {
			continue
		}
		nodes, err := s.spread(service, p.Data)
		if err != nil {
			return p, fmt.Errorf("service %q %w", service.Name, err)
		}
		p.Replicas[service.Name] = nodes
		p.Waiting[service.Name] = maps.Clone(nodes)
		maps.DeleteFunc(p.Replicas[service.Name], func(_, node string) bool { return slices.Contains(s.Lost, node) })
		maps.DeleteFunc(p.Waiting[service.Name], func(_, node string) bool { return !slices.Contains(s.Lost, node) })
	}
	return p, s.checkArchitectures(p)
}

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

// preferred returns the nodes that are online: first the one with the data, so that a small stack depends on one node, then the manager, and
// last those that are drained.
func (s Stack) preferred(data string) []Node {
	rank := func(n Node) int {
		switch {
		case s.avoids(n.Name):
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

// whyNone explains that no node that is online meets some constraints.
func (s Stack) whyNone(constraints []Constraint) string {
	var texts []string
	for _, c := range constraints {
		texts = append(texts, c.String())
	}
	rules := strings.Join(slices.Compact(texts), ", ")
	if meeting := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return !(Rules{Constraints: constraints}).Allows(n) }); len(meeting) > 0 {
		return fmt.Sprintf("only %s meets the constraints (%s), and is %s. Bring it back, or change them", meeting[0].Name, rules, meeting[0].Status)
	}
	return fmt.Sprintf("none of %s meets the constraints (%s). The manager is the node in the provider's manager_group, "+
		"and `incus cluster set NODE user.NAME=VALUE` sets a label", names(s.Nodes), rules)
}

// checkArchitectures refuses replicas that would need two builds of an image. An update gets only one.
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

func names(nodes []Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, n.Name)
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
