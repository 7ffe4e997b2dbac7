package incus

import (
	"slices"
	"sync"
)

// lastList keeps the latest list of instances of a client from Client.Guard, until that client writes. Incus 7.0 needs more than a millisecond
// for each instance in a list, so lists are the largest cost of an apply with many Apps. A nil lastList keeps nothing.
type lastList struct {
	mu        sync.Mutex
	writes    int
	location  string // of the request; empty if no list is kept
	instances []Instance
}

// read calls send and keeps its result. If reuse is set, it returns the kept list instead, if there is one.
func (l *lastList) read(location string, reuse bool, send func() ([]Instance, error)) ([]Instance, error) {
	if l == nil {
		return send()
	}
	l.mu.Lock()
	writes, kept, found := l.writes, l.instances, l.location == location
	l.mu.Unlock()
	if reuse && found {
		return slices.Clone(kept), nil
	}
	instances, err := send()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.location, l.instances = "", nil; err == nil && l.writes == writes {
		l.location, l.instances = location, slices.Clone(instances)
	}
	return instances, err
}

// drop forgets the list, and one that is being read. It is called when a write request or its operation ends.
func (l *lastList) drop() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes++
	l.location, l.instances = "", nil
}
