package stack

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file decides, without I/O, how much of a stack a change has to stop.

// Strategy is how a change is made, and why.
type Strategy struct {
	Kind   plan.StackStrategy
	Reason string
}

func (c Change) chooseStrategy() Strategy {
	if c.prior == nil {
		return Strategy{plan.StackCreate, "the stack is new"}
	}

	// With start-first, the user has chosen to go without a restore point.
	if c.wantsRolling() && c.whyNotRolling() == "" {
		return Strategy{plan.StackRolling, "each service that changes can start first"}
	}

	// That includes the removal of a service.
	if !c.GetsInstances() {
		return Strategy{plan.StackInPlace, "no service gets a new instance"}
	}

	// Only a restore point can undo what happens to data. See keepsRunning for the services that stop for it.
	if c.restores() || c.movesData() {
		return Strategy{plan.StackRecreate, "its data is restored or moves"}
	}
	for _, s := range c.Services {
		if why := c.whyRestorePoint(s); why != "" {
			return Strategy{plan.StackRecreate, "service " + s.Name + " " + why}
		}
	}
	return Strategy{plan.StackReplace, "no new instance can touch data"}
}

// whyRestorePoint says how the change of a service may touch data, or concerns the other services; empty if it does neither.
func (c Change) whyRestorePoint(s ServiceChange) string {
	switch {
	case c.onlyMoves(s):
		return ""
	case s.Removed(), s.Plan.Has(plan.Create, plan.Remove):
		return "gains or loses a replica"
	case s.seen().Halted() && !s.StaysStopped():
		return "is stopped"
	case !s.Plan.Has(plan.Replace):
		return ""
	case !s.keepsImage():
		return "gets another image, which may do anything"
	case s.service.Undecided:
		return "has a value that the plan lacks"
	case s.changesMounts(), s.changesIDs():
		return "needs a change of its volumes"
	case s.isAwaited():
		return "makes other services start again"
	case c.leadsToData(s, map[string]bool{}):
		return "can write to data, or reaches a service that can"
	}
	return ""
}

// keepsRunning reports whether a service goes on while others of the stack stop.
func (c Change) keepsRunning(s ServiceChange) bool {
	switch c.Strategy.Kind {
	case plan.StackReplace:
		return s.movesFirst || !s.Plan.Has(plan.Replace)
	case plan.StackRecreate:
		rollsBack := c.known.Services.wasInterrupted() && !c.movesData()
		return !c.restores() && !rollsBack && c.isUntouched(s) && (!s.hasData() || c.mayBeFrozen(s))
	case plan.StackCreate, plan.StackInPlace, plan.StackRolling:
	}
	return false
}

// isUntouched reports whether a service has no reason of its own to start again.
func (c Change) isUntouched(s ServiceChange) bool {
	if s.Removed() || s.before == nil || s.MayEnd() {
		return false
	}

	stays := s.movesFirst || (!s.Plan.Has(plan.Replace, plan.Start) && (c.onlyMoves(s) || !s.changesReplicas()))
	isSame := maps.Equal(s.before.Keys, shortDigests(s.service.Keys))
	return stays && isSame && !s.service.Follows && !s.Want.App.Container.Options.Network.Special()
}

// mayBeFrozen reports whether a snapshot of a running service is a sound restore point, and the update needs nothing else of its volumes.
// PostgreSQL is made to survive a power cut, but see withUnloggedStopped. Another program may save its data only when it stops.
func (c Change) mayBeFrozen(s ServiceChange) bool {
	survivesPowerCut := s.service.Database && s.before.Facts.IsPostgreSQL()
	sharesVolume := slices.ContainsFunc(c.Services, func(other ServiceChange) bool { return other.Name != s.Name && s.sharesVolumeWith(other) })
	isSingle := len(s.Plan.Tasks) == 1 && !s.IsStopped()
	return survivesPowerCut && isSingle && !s.writesOutside() && !sharesVolume && !c.movesData()
}

// rootDiskOf decides whether a rollback resets a service. If it has no mount for data, its root disk has what its clients have sent.
func (c Change) rootDiskOf(s ServiceChange) plan.RootDisk {
	if c.Strategy.Kind != plan.StackRecreate || c.movesData() {
		return plan.LeaveDisk
	}
	if s.Removed() || s.StaysStopped() || s.Plan.Has(plan.Create, plan.Replace) || s.writesData() {
		return plan.LeaveDisk
	}

	isClient := func(other ServiceChange) bool {
		return !other.Removed() && other.Name != s.Name && slices.Contains(other.service.Reaches, s.Name)
	}
	switch {
	case s.service.Database:
		return plan.ResetDisk
	case len(s.Want.App.Ports) > 0, c.joinsOtherStacks(s): // it also has what others have sent, and nothing would keep a copy
		return plan.LeaveDisk
	case slices.ContainsFunc(c.Services, isClient):
		return plan.ResetDiskIfQuick
	}
	return plan.LeaveDisk
}

// closesPorts reports whether clients of a service that keeps running could write data that a rollback would discard.
func (c Change) closesPorts(s ServiceChange) bool {
	isRestored := c.leadsToData(s, map[string]bool{}) || c.rootDiskOf(s) == plan.ResetDisk
	return c.Strategy.Kind == plan.StackRecreate && !c.movesData() && isRestored
}

// StopsService reports whether the change stops a service.
func (c Change) StopsService(s ServiceChange) bool {
	stopsAny := c.Strategy.Kind == plan.StackReplace || c.Strategy.Kind == plan.StackRecreate
	return stopsAny && !s.StaysStopped() && !s.Want.KeepsRunning
}
