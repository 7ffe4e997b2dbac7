package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// spreader distributes the replicas of one service that doesn't have to share a node with others. It avoids the nodes that the user has drained,
// and the lost nodes, which are the offline nodes that the stack no longer waits for. A replica's key is its number, or, for a global service (one
// replica on each node), the name of its node.
type spreader struct {
	Stack
	service  Service
	eligible []Node            // the nodes that are online, meet the constraints, and are not drained
	placed   map[string]string // the result so far: the node of each replica, keyed by replica key
	counts   map[string]int    // the number of placed replicas, keyed by node
}

// spread returns the node of each replica of a service, keyed by replica key. data is the node with the stack's local data, which is preferred.
func (s Stack) spread(service Service, data string) (map[string]string, error) {
	r := spreader{Stack: s, service: service, placed: map[string]string{}, counts: map[string]int{}}
	allowed := slices.DeleteFunc(s.preferredNodes(data), func(n Node) bool { return !service.Allows(n) })
	r.eligible = slices.DeleteFunc(slices.Clone(allowed), func(n Node) bool { return s.isDrainedOrLost(n.Name) })
	lost := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return !slices.Contains(s.Lost, n.Name) || !service.Allows(n) })

	// Replicas stay on an offline node unless it is drained or lost, and stay on a drained or lost node if they are bound to it.
	r.keepInPlace(func(n Node) bool {
		return (!n.Online() && !s.isDrainedOrLost(n.Name)) || (service.IsNodeBound && s.isDrainedOrLost(n.Name))
	})
	r.keepOnEligible()
	// CannotExpand means that a global service can get no addresses on further nodes. It then only gets new nodes if it would otherwise have none.
	if !service.CannotExpand || len(r.placed) == 0 {
		r.fill(r.eligible)
	}

	// As a last resort, use drained and lost nodes for the replicas that fit nowhere else.
	if !service.Global || len(r.placed) == 0 {
		r.keepInPlace(func(n Node) bool { return s.isDrainedOrLost(n.Name) })
		r.fill(allowed)
		r.fill(lost)
	}

	switch {
	case len(r.placed) == 0:
		return nil, fmt.Errorf("has no node: %s", s.explainNoNode(service.Constraints))
	case !service.Global && len(r.placed) < service.Replicas:
		return nil, fmt.Errorf("has %d replicas, but only %d fit on the nodes that are online and that it may use (%s). "+
			"Lower replicas, or raise max_replicas_per_node", service.Replicas, len(r.placed), cmp.Or(joinNames(allowed), "none"))
	}
	return r.placed, nil
}

// unplacedOn returns the keys of the replicas that currently run on a node and have not been placed yet.
func (r spreader) unplacedOn(node string) []string {
	// The keys of allOn are all replica keys that the service could have on the node.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.service.allOn(node))), func(key string) bool {
		return r.service.CurrentNodes[key] != node || r.placed[key] != ""
	})
}

func (r spreader) put(key, node string) {
	r.placed[key] = node
	r.counts[node]++
}

func (r spreader) isFull(n Node) bool {
	return r.service.MaxPerNode > 0 && r.counts[n.Name] >= r.service.MaxPerNode
}

// keepInPlace places replicas on their current node, if isSelected accepts that node and the service's rules still allow it. The limit of
// replicas per node is not applied to an offline node.
func (r spreader) keepInPlace(isSelected func(Node) bool) {
	for _, n := range r.Nodes {
		for _, key := range r.unplacedOn(n.Name) {
			if isSelected(n) && r.service.Allows(n) && (!n.Online() || !r.isFull(n)) {
				r.put(key, n.Name)
			}
		}
	}
}

// keepOnEligible places replicas on their current node if that node is eligible. If the service rebalances, each node keeps only its even share.
func (r spreader) keepOnEligible() {
	if len(r.eligible) == 0 {
		return
	}
	rest := r.service.Replicas - len(r.placed)
	share, remainder := rest/len(r.eligible), rest%len(r.eligible) // remainder nodes may keep one replica more than their share

	for _, n := range r.eligible {
		for _, key := range r.unplacedOn(n.Name) {
			switch keepsOnlyShare := r.service.Rebalances && !r.service.Global; {
			case r.isFull(n):
			case !keepsOnlyShare || r.counts[n.Name] < share:
				r.put(key, n.Name)
			case r.counts[n.Name] == share && remainder > 0:
				r.put(key, n.Name)
				remainder--
			}
		}
	}
}

// fill places each remaining replica on the node that has the fewest replicas and isn't full. A global service gets a replica on each of the nodes.
func (r spreader) fill(nodes []Node) {
	if r.service.Global {
		for _, n := range nodes {
			r.placed[n.Name] = n.Name
		}
		return
	}

	for n := range r.service.Replicas {
		key := strconv.Itoa(n)
		free := slices.DeleteFunc(slices.Clone(nodes), r.isFull)
		if r.placed[key] == "" && len(free) > 0 {
			r.put(key, slices.MinFunc(free, func(a, b Node) int { return r.counts[a.Name] - r.counts[b.Name] }).Name)
		}
	}
}
