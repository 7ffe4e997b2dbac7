package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// group is the services that their ties keep on one node.
type group struct {
	ties     []string
	services []Service
}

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

// nodeOf returns the node of a group: where its data or its instances are, if the constraints of all its services allow that.
func (s Stack) nodeOf(g group) (string, error) {
	var (
		all     Rules
		members []string
		choices []string
	)
	if slices.Contains(g.ties, Local) {
		choices = []string{s.Data}
	}
	why := strings.Join(slices.Compact(slices.Sorted(slices.Values(g.ties))), " and ")
	for _, service := range g.services {
		if service.Global || (service.MaxPerNode > 0 && service.Replicas > service.MaxPerNode) {
			return "", fmt.Errorf("service %q needs several nodes, but %s keeps it on one. Use shared_storage, a pool that all nodes reach, "+
				"or a folder of each node, or leave the mount out with ignore in overrides", service.Name, why)
		}
		all.Constraints = append(all.Constraints, service.Constraints...)
		members = append(members, service.Name)
		choices = append(choices, slices.Sorted(maps.Values(service.Present))...)
	}

	leaves := func(name string) bool { return s.canLeave(g, name) }
	leaving := slices.DeleteFunc(slices.Clone(choices), func(name string) bool { return !leaves(name) })
	choices = slices.DeleteFunc(choices, leaves)
	var drained []string
	for _, n := range s.preferred(s.Data) {
		if s.avoids(n.Name) {
			drained = append(drained, n.Name)
		} else {
			choices = append(choices, n.Name)
		}
	}
	for _, name := range slices.Concat(choices, leaving, drained) {
		if slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Name == name && all.Allows(n) }) {
			return name, nil
		}
	}

	if why == Local {
		why += " (volumes, also those that an image declares, and folders of the server)"
	}
	return "", fmt.Errorf("%s needs one node for %s, but %s", why, strings.Join(members, ", "), s.whyNone(all.Constraints))
}

// canLeave reports whether a node is drained, and a group doesn't need what it has there.
func (s Stack) canLeave(g group, name string) bool {
	at := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Name == name })
	if at < 0 || !slices.Contains(s.Drained, name) {
		return false
	}

	switch node := s.Nodes[at]; {
	case !slices.Contains(g.ties, Local):
		return true
	case node.Online():
		return !slices.ContainsFunc(g.services, func(service Service) bool { return service.Bound })
	case node.Evacuated: // it is only maintained, and has later data than any backup
		return false
	default:
		return node.Status == app.NodeOffline && s.Restores
	}
}
