package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// spreading places the replicas of a service without ties.
type spreading struct {
	Stack
	service Service
	open    []Node            // they are online, allowed and not drained
	placed  map[string]string // the node of each replica
	counts  map[string]int    // by node
}

func (s Stack) spread(service Service, data string) (map[string]string, error) {
	r := spreading{Stack: s, service: service, placed: map[string]string{}, counts: map[string]int{}}
	allowed := slices.DeleteFunc(s.preferred(data), func(n Node) bool { return !service.Allows(n) })
	r.open = slices.DeleteFunc(slices.Clone(allowed), func(n Node) bool { return s.avoids(n.Name) })
	lost := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return !slices.Contains(s.Lost, n.Name) || !service.Allows(n) })

	r.keep(func(n Node) bool { return (!n.Online() && !s.avoids(n.Name)) || (service.Bound && s.avoids(n.Name)) })
	r.keepOnOpen()
	if !service.KeepsNodes || len(r.placed) == 0 {
		r.fill(r.open)
	}
	if !service.Global || len(r.placed) == 0 { // what fits nowhere else
		r.keep(func(n Node) bool { return s.avoids(n.Name) })
		r.fill(allowed)
		r.fill(lost)
	}

	switch {
	case len(r.placed) == 0:
		return nil, fmt.Errorf("has no node: %s", s.whyNone(service.Constraints))
	case !service.Global && len(r.placed) < service.Replicas:
		return nil, fmt.Errorf("has %d replicas, but only %d fit on the nodes that are online and that it may use (%s). "+
			"Lower replicas, or raise max_replicas_per_node", service.Replicas, len(r.placed), cmp.Or(names(allowed), "none"))
	}
	return r.placed, nil
}

// present returns the replicas on a node that have no place yet.
func (r spreading) present(node string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.service.allOn(node))), func(key string) bool {
		return r.service.Present[key] != node || r.placed[key] != ""
	})
}

func (r spreading) put(key, node string) {
	r.placed[key] = node
	r.counts[node]++
}

func (r spreading) isFull(n Node) bool {
	return r.service.MaxPerNode > 0 && r.counts[n.Name] >= r.service.MaxPerNode
}

// keep leaves the replicas on some nodes where they are.
func (r spreading) keep(on func(Node) bool) {
	for _, n := range r.Nodes {
		for _, key := range r.present(n.Name) {
			if on(n) && r.service.Allows(n) && (!n.Online() || !r.isFull(n)) {
				r.put(key, n.Name)
			}
		}
	}
}

// keepOnOpen is keep for the open nodes. If the service rebalances, each keeps only its share.
func (r spreading) keepOnOpen() {
	if len(r.open) == 0 {
		return
	}
	rest := r.service.Replicas - len(r.placed)
	share, larger := rest/len(r.open), rest%len(r.open)

	for _, n := range r.open {
		for _, key := range r.present(n.Name) {
			switch limited := r.service.Rebalances && !r.service.Global; {
			case r.isFull(n):
			case !limited || r.counts[n.Name] < share:
				r.put(key, n.Name)
			case r.counts[n.Name] == share && larger > 0:
				r.put(key, n.Name)
				larger--
			}
		}
	}
}

// fill gives the replicas without a place the nodes that have the fewest.
func (r spreading) fill(nodes []Node) {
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
