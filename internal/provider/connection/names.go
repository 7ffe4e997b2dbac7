package connection

import (
	"slices"
	"sync"
)

// Terraform passes each resource to the provider on its own. This file lets a resource find out what the other resources of the same run do with names,
// for example whether one resource destroys a name that another resource creates.

// Name identifies a resource on the server. Apps and instances have the same Kind.
type Name struct{ Kind, Name string }

// Names records what one Terraform run does with each name. Terraform visits resources in any order, so of two conflicting resources, the one that is
// visited later detects the conflict. Names is safe for concurrent use.
type Names struct {
	mu sync.Mutex

	// Recorded while planning.
	wanted     []Name            // names that will be in use after the apply
	added      []Name            // the wanted names that belong to new resources
	dropped    []Name            // names that are given up by a destroy or a rename
	successors map[string]string // the name of each replaced App's successor, keyed by the App's old name

	// Recorded while applying.
	created  []Name
	replaced []Name
}

// Want records that a resource will have name after the apply, and returns the names that have been dropped so far. isNew means that Terraform is planning
// the resource without a prior state.
func (n *Names) Want(name Name, isNew bool) (dropped []Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	// A replaced resource is planned twice, first with its state and then without. Its name is already wanted by then, and doesn't count as added.
	if isNew && !slices.Contains(n.wanted, name) {
		n.added = append(n.added, name)
	}
	n.wanted = append(n.wanted, name)
	return slices.Clone(n.dropped)
}

// Drop records that a resource gives up name. It reports whether another resource wants that name, and returns the names of the new resources that have
// been planned so far.
func (n *Names) Drop(name Name) (isWanted bool, added []Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dropped = append(n.dropped, name)
	return slices.Contains(n.wanted, name), slices.Clone(n.added)
}

// Wanted returns the names of the given kind that have been passed to Want.
func (n *Names) Wanted(kind string) (names []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range n.wanted {
		if name.Kind == kind {
			names = append(names, name.Name)
		}
	}
	return names
}

// RecordCreated records that this apply has created a resource.
func (n *Names) RecordCreated(name Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.created = append(n.created, name)
}

// WasCreated reports whether this apply has created a resource with this name.
func (n *Names) WasCreated(name Name) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.created, name)
}

// RecordReplaced records that this apply is destroying a resource. name is the name of the resource that replaces it, which may be the same name.
func (n *Names) RecordReplaced(name Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.replaced = append(n.replaced, name)
}

// WasReplaced reports whether this apply has destroyed the predecessor of the resource with this name.
func (n *Names) WasReplaced(name Name) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.replaced, name)
}

// RecordSuccessor records that the plan destroys the App named app, and replaces it with an App named name.
func (n *Names) RecordSuccessor(app, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.successors == nil {
		n.successors = map[string]string{}
	}
	n.successors[app] = name
}

// IsReplacedBy reports whether the plan replaces the App named app with an App named name.
func (n *Names) IsReplacedBy(app, name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.successors[app] == name
}
