package stack

import "github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"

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

	// Only a restore point can undo what happens to data, and it needs all services stopped.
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

// StopsService reports whether the change stops a service.
func (c Change) StopsService(s ServiceChange) bool {
	if s.StaysStopped() {
		return false
	}
	if c.Strategy.Kind == plan.StackReplace {
		return s.Plan.Has(plan.Replace)
	}
	return c.Strategy.Kind == plan.StackRecreate
}
