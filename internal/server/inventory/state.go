package inventory

import "github.com/homelabops/terraform-provider-homelabops/internal/incus"

// State is the current run state of an instance. The reason for a stop is recorded separately, in Instance.Suspended (by an update) and
// Instance.Halted (by running = false). These stay set even if a user starts the instance by hand.
type State int

// The states.
const (
	Stopped State = iota // also while Incus starts, stops or freezes it, and after an error
	Running
	Frozen
	Unreachable // its node is offline, so the instance's other fields are the last known values
)

func stateOf(raw *incus.Instance) State {
	switch {
	case raw.Running():
		return Running
	case raw.Status == incus.StatusFrozen:
		return Frozen
	}
	return Stopped
}

// Running reports whether the state is Running.
func (i *Instance) Running() bool { return i.State == Running }

// Frozen reports whether the state is Frozen.
func (i *Instance) Frozen() bool { return i.State == Frozen }

// Unreachable reports whether the state is Unreachable.
func (i *Instance) Unreachable() bool { return i.State == Unreachable }
