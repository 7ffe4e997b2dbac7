package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file places services that must run on the same node because they share something there, such as local data. Each such reason is called a tie; see
// Service.Ties.
//
// The user drains a node to move replicas off it. A lost node is offline, and is avoided in the same way.

// group is a set of services that must all run on one node, because ties connect them directly or indirectly.
type group struct {
	ties     []string
	services []Service
}

// groupsOf partitions the services that have ties into groups. A service merges all groups with which it shares a tie.
func groupsOf(services []Service) (all []group) {
	for _, s := range services {
		if len(s.Ties) == 0 {
			continue
		}
		joined := group{ties: slices.Clone(s.Ties)}
		all = slices.DeleteFunc(all, func(g group) bool {
			tied := slices.ContainsFunc(g.ties, func(tie string) bool { return slices.Contains(s.Ties, tie) })
			if tied {
				joined.ties = append(joined.ties, g.ties...)
				joined.services = append(joined.services, g.services...)
			}
			return tied
		})
		joined.services = append(joined.services, s)
		all = append(all, joined)
	}
	return all
}

// chooseNode returns the best node that meets the constraints of all services in a group. The order of preference is:
//   - the node with the group's data, and the nodes of its instances, unless the group can leave them (see canLeave)
//   - the other online nodes that are not drained
//   - the drained nodes that the group could have left
//   - any other drained node that is online
func (s Stack) chooseNode(g group) (string, error) {
	var (
		rules        Rules
		serviceNames []string
		choices      []string
	)
	if slices.Contains(g.ties, LocalDataTie) {
		choices = []string{s.DataNode}
	}

	ties := strings.Join(slices.Compact(slices.Sorted(slices.Values(g.ties))), " and ")
	for _, service := range g.services {
		if service.Global || (service.MaxPerNode > 0 && service.Replicas > service.MaxPerNode) {
			return "", fmt.Errorf("service %q needs several nodes, but %s keeps it on one. Use shared_storage, a pool that all nodes reach, "+
				"or a folder of each node, or leave the mount out with ignore in overrides", service.Name, ties)
		}
		rules.Constraints = append(rules.Constraints, service.Constraints...)
		serviceNames = append(serviceNames, service.Name)
		choices = append(choices, slices.Sorted(maps.Values(service.CurrentNodes))...)
	}

	canLeave := func(name string) bool { return s.canLeave(g, name) }
	leavable := slices.DeleteFunc(slices.Clone(choices), func(name string) bool { return !canLeave(name) })
	choices = slices.DeleteFunc(choices, canLeave)
	var drained []string
	for _, n := range s.preferredNodes(s.DataNode) {
		if s.isDrainedOrLost(n.Name) {
			drained = append(drained, n.Name)
		} else {
			choices = append(choices, n.Name)
		}
	}

	for _, name := range slices.Concat(choices, leavable, drained) {
		if slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Name == name && rules.Allows(n) }) {
			return name, nil
		}
	}

	if ties == LocalDataTie { // explain that term in the error
		ties += " (volumes, also those that an image declares, and folders of the server)"
	}
	return "", fmt.Errorf("%s needs one node for %s, but %s", ties, strings.Join(serviceNames, ", "), s.explainNoNode(rules.Constraints))
}

// canLeave reports whether the named node is drained and the group is able to run without it.
func (s Stack) canLeave(g group, name string) bool {
	at := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Name == name })
	if at < 0 || !slices.Contains(s.Drained, name) {
		return false
	}

	switch node := s.Nodes[at]; {
	case !slices.Contains(g.ties, LocalDataTie): // the group has no data on the node
		return true
	case node.Online(): // the volumes can be moved, unless a service uses a folder or a device of the node
		return !slices.ContainsFunc(g.services, func(service Service) bool { return service.IsNodeBound })
	case node.Evacuated: // the node is only under maintenance, and its data is newer than any backup
		return false
	default: // the data can't be read, so it has to come from a backup
		return node.Status == app.NodeOffline && s.CanRestore
	}
}
