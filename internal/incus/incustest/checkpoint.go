package incustest

import (
	"net/netip"
	"reflect"

	"github.com/huandu/go-clone"
)

func init() {
	clone.MarkAsScalar(reflect.TypeFor[netip.Addr]()) // it tells IPv4 by the identity of a pointer
}

// Keep copies some variables with all that they refer to. Each call of the result gives them these values again. A channel becomes a new one,
// even if it was nil.
func Keep(pointers ...any) (rewind func()) {
	kept := clone.Clone(pointers).([]any)
	return func() {
		for n, one := range clone.Clone(kept).([]any) {
			reflect.ValueOf(pointers[n]).Elem().Set(reflect.ValueOf(one).Elem())
		}
	}
}

// Checkpoint copies all that the server has. Each call of the result returns to it, forgets the requests, and ends a Kill. The hooks stay as
// they are. No request may be under way.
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
