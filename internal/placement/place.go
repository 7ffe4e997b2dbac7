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

// Service is what decides the nodes of a service.
type Service struct {
	Rules
	Name     string
	Replicas int
	// Ties names what the service has in common with others on its node, such as Local. All its replicas then run there.
	Ties []string
	// Present has the node of each replica that has an instance, by its key.
	Present map[string]string
	// Rebalances is set if its instances are replaced anyway. Otherwise, a replica stays where it is allowed to.
	Rebalances bool
}

// Stack is what Place needs to know.
type Stack struct {
	Nodes    []Node
	Services []Service
	Pinned   string // the argument node, which takes the place of all rules
	Data     string // the node that has the local volumes; empty for none
}

// Placement is the nodes of a stack.
type Placement struct {
	Data     string                       // the node for the local volumes
	Replicas map[string]map[string]string // the node of each replica, by service and key. The key of a global replica is its node.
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

// Place returns the nodes of all replicas. It takes none from a node only because that is offline: the rules have to exclude the node.
func (s Stack) Place() (Placement, error) {
	p := Placement{Data: s.Pinned, Replicas: map[string]map[string]string{}}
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

// preferred returns the nodes that are online: first the one with the data, so that a small stack depends on one node, and then the manager.
func (s Stack) preferred(data string) []Node {
	rank := func(n Node) int {
		switch {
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

// spread places a service without ties.
func (s Stack) spread(service Service, data string) (map[string]string, error) {
	open := slices.DeleteFunc(s.preferred(data), func(n Node) bool { return !service.Allows(n) })
	placed, counts := s.staying(service, len(open))
	if service.Global {
		for _, n := range open {
			placed[n.Name] = n.Name
		}
	}
	if len(placed)+len(open) == 0 {
		return nil, fmt.Errorf("has no node: %s", s.whyNone(service.Constraints))
	}
	for n := range service.Replicas {
		key := strconv.Itoa(n)
		if service.Global || placed[key] != "" {
			continue
		}
		free := slices.DeleteFunc(slices.Clone(open), func(n Node) bool { return service.MaxPerNode > 0 && counts[n.Name] >= service.MaxPerNode })
		if len(free) == 0 {
			return nil, fmt.Errorf("has %d replicas, but only %d fit on the nodes that are online and that it may use (%s). "+
				"Lower replicas, or raise max_replicas_per_node", service.Replicas, len(placed), cmp.Or(names(open), "none"))
		}
		placed[key] = slices.MinFunc(free, func(a, b Node) int { return counts[a.Name] - counts[b.Name] }).Name
		counts[placed[key]]++
	}
	return placed, nil
}

// staying returns the replicas that keep their nodes, and their number on each node. open is the number of nodes for new replicas.
func (s Stack) staying(service Service, open int) (placed map[string]string, counts map[string]int) {
	placed, counts = map[string]string{}, map[string]int{}
	most := cmp.Or(service.MaxPerNode, service.Replicas)
	if service.Rebalances && open > 0 {
		most = min(most, (service.Replicas+open-1)/open)
	}
	for _, node := range s.Nodes {
		for _, key := range slices.Sorted(maps.Keys(service.allOn(node.Name))) {
			fits := service.Global || !node.Online() || counts[node.Name] < most
			if service.Present[key] == node.Name && service.Allows(node) && fits {
				placed[key] = node.Name
				counts[node.Name]++
			}
		}
	}
	return placed, counts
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
