package incustest

import (
	"net/netip"
	"reflect"

	"github.com/huandu/go-clone"
)

// This file lets a test save the server's state and return to it repeatedly, instead of repeating its setup.

func init() {
	clone.MarkAsScalar(reflect.TypeFor[netip.Addr]()) // netip.Addr recognizes IPv4 by pointer identity, which a deep copy would break
}

// Keep takes a deep copy of the variables that the pointers refer to. Each call of rewind restores the variables to these values. A channel is replaced by
// a new one, even if it was nil.
func Keep(pointers ...any) (rewind func()) {
	kept := clone.Clone(pointers).([]any)
	return func() {
		for n, one := range clone.Clone(kept).([]any) {
			reflect.ValueOf(pointers[n]).Elem().Set(reflect.ValueOf(one).Elem())
		}
	}
}

// Checkpoint saves the server's state. Each call of rewind restores that state, clears the recorded requests, and undoes a Kill. Hooks are not affected.
// No request may be in progress during either call.
func (s *Server) Checkpoint() (rewind func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	objects := Keep(
		&s.members, &s.instances, &s.images, &s.aliases, &s.remotes, &s.configs, &s.networks, &s.acls, &s.balancers, &s.pools, &s.host,
		&s.volumes, &s.profiles, &s.projects, &s.https, &s.pulled,
	)
	var faults []fault
	for _, f := range s.script.faults {
		faults = append(faults, *f)
	}

	return func() {
		s.Revive()
		s.ResetRequests()

		s.mu.Lock()
		defer s.mu.Unlock()
		objects()
		clear(s.operations)
		for _, f := range faults {
			s.script.faults = append(s.script.faults, &f)
		}
	}
}
