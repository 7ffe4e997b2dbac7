package connection

import (
	"slices"
	"sync"
)

// Name identifies a resource on the server. Apps and instances have the same Kind.
type Name struct{ Kind, Name string }

// Names records what one run of Terraform does with each name. Terraform takes the resources in any order, so the later of two finds a conflict.
type Names struct {
	mu                              sync.Mutex
	wanted, added, dropped, created []Name
	replaced                        []Name
	successors                      map[string]string // by the name of an App
}

// Want records that a resource has a name after the apply. isNew says that it has no state. Want returns the names that other resources give up.
func (n *Names) Want(name Name, isNew bool) (dropped []Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if isNew && !slices.Contains(n.wanted, name) { // a replacement is planned with its state first
		n.added = append(n.added, name)
	}
	n.wanted = append(n.wanted, name)
	return slices.Clone(n.dropped)
}

// Drop records that a resource gives up a name. It reports whether another one wants that name, and returns the names of new resources.
func (n *Names) Drop(name Name) (isWanted bool, added []Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dropped = append(n.dropped, name)
	return slices.Contains(n.wanted, name), slices.Clone(n.added)
}

// Wanted returns the names of a kind for which Want was called.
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

// WasCreated reports whether RecordCreated was called.
func (n *Names) WasCreated(name Name) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.created, name)
}

// RecordReplaced records that this apply destroys a resource for a successor with this name.
func (n *Names) RecordReplaced(name Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.replaced = append(n.replaced, name)
}

// WasReplaced reports whether RecordReplaced was called.
func (n *Names) WasReplaced(name Name) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Contains(n.replaced, name)
}

// RecordSuccessor records that an App is destroyed for the new name of its resource.
func (n *Names) RecordSuccessor(app, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.successors == nil {
		n.successors = map[string]string{}
	}
	n.successors[app] = name
}

// IsReplacedBy reports whether RecordSuccessor was called.
func (n *Names) IsReplacedBy(app, name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.successors[app] == name
}
