package stack

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// This file decides, without I/O, how much of a stack a change has to stop.

// Strategy is how a change is made. Its values are those of the attribute rollout_plan.strategy.
type Strategy string

// The strategies.
const (
	Create   Strategy = "create"   // the stack is new
	InPlace  Strategy = "in-place" // no service gets a new instance
	Rolling  Strategy = "rolling"  // new instances start beside the old ones, without a restore point
	Replace  Strategy = "replace"  // only the replaced services stop, without a restore point
	Recreate Strategy = "recreate" // all services stop for one restore point
)

func (c *Change) chooseStrategy() Strategy {
	if c.prior == nil {
		return Create
	}
	if c.wantsRolling() && c.whyNotRolling() == "" {
		return Rolling
	}
	if !c.Stops() {
		return InPlace
	}

	// Only a restore point can undo what happens to data, and it needs all services stopped.
	if c.restores() || c.movesData() {
		return Recreate
	}
	if slices.ContainsFunc(c.Services, c.needsRestorePoint) {
		return Recreate
	}
	return Replace
}

// needsRestorePoint reports whether the change of a service may touch data, or concerns the other services.
func (c *Change) needsRestorePoint(s *ServiceChange) bool {
	if s.Removed() || s.Plan.Has(plan.Create, plan.Remove) || s.seen().Halted() {
		return true
	}
	if !s.Plan.Has(plan.Replace) {
		return false
	}

	// Nothing tells what another image will do, or a value that the plan lacks.
	if !s.keepsImage() || s.service.Undecided {
		return true
	}

	// The provider itself changes its volumes.
	if s.copiesFiles() || s.changesIDs() {
		return true
	}

	return s.isAwaited() || c.leadsToData(s, map[string]bool{})
}

// Strategy returns how the change is made.
func (c *Change) Strategy() Strategy { return c.strategy }

// StopsService reports whether the change stops a service.
func (c *Change) StopsService(s *ServiceChange) bool {
	return c.strategy == Recreate || (c.strategy == Replace && s.Plan.Has(plan.Replace))
}
