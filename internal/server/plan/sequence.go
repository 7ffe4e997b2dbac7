package plan

import "slices"

// Part names a section of the steps of a replica. A rollout can take all replicas through one part before any of them begins the next.
type Part int

// The parts, in their order. Each may be empty.
const (
	Preparing  Part = iota // the old instance still serves
	Stopping               // the old instance stops
	Releasing              // it gives up its data and its addresses
	Renaming               // the new instance takes over its name
	Starting               // the new instance starts
	Checking               // it passes its health gate
	Promoting              // it becomes the active instance
	Switching              // it gets the traffic
	Settling               // it is monitored, while a rollback is still possible
	Committing             // what can't be rolled back
)

// Sequence has the steps of each Part.
type Sequence [Committing + 1][]Step

// All returns the steps in their order.
func (s Sequence) All() []Step { return s.Through(Committing) }

// Through returns the steps up to the end of a part.
func (s Sequence) Through(last Part) []Step { return slices.Concat(s[:last+1]...) }

// Has reports whether any part has the step.
func (s Sequence) Has(step Step) bool {
	return slices.ContainsFunc(s[:], func(part []Step) bool { return slices.Contains(part, step) })
}

// With returns the sequence with other steps in one part.
func (s Sequence) With(part Part, steps ...Step) Sequence {
	s[part] = steps
	return s
}

// Without returns the sequence without some steps.
func (s Sequence) Without(steps ...Step) Sequence {
	for part := range s {
		s[part] = slices.DeleteFunc(slices.Clone(s[part]), func(step Step) bool { return slices.Contains(steps, step) })
	}
	return s
}

// Rest returns the sequence without its first step, which must exist.
func (s Sequence) Rest() Sequence {
	first := slices.IndexFunc(s[:], func(part []Step) bool { return len(part) > 0 })
	s[first] = s[first][1:]
	return s
}
