package stack

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file decides, without I/O, how much of a stack must stop for a change. The main question is whether a new instance could modify data. If so,
// the stack needs a restore point (snapshots of its volumes) to roll back to, and services must stop so that it is consistent.

// Strategy describes how a change is carried out, and why.
type Strategy struct {
	Kind   plan.StackStrategy
	Reason string
}

// chooseStrategy returns the least disruptive strategy that is safe for the change.
func (c Change) chooseStrategy() Strategy {
	if c.priorState == nil {
		return Strategy{plan.StackCreate, "the stack is new"}
	}

	// In a rolling update (start-first), each new instance starts while the old one still runs. The user has thereby chosen to go without a restore point.
	if c.wantsRolling() && c.whyNotRolling() == "" {
		return Strategy{plan.StackRolling, "each service that changes can start first"}
	}

	// Removing a service also counts as a change in place.
	if !c.GetsNewInstances() {
		return Strategy{plan.StackInPlace, "no service gets a new instance"}
	}

	// Only a restore point can undo changes to data. StackRecreate takes one, and keepsRunning decides which services stop for it. StackReplace takes
	// none, and stops only the replaced services. usesRestorePoint means that the user returns the stack to an earlier restore point.
	if c.usesRestorePoint() || c.movesData() {
		return Strategy{plan.StackRecreate, "its data is restored or moves"}
	}
	for _, s := range c.Services {
		if why := c.whyRestorePoint(s); why != "" {
			return Strategy{plan.StackRecreate, "service " + s.Name + " " + why}
		}
	}
	return Strategy{plan.StackReplace, "no new instance can touch data"}
}

// whyRestorePoint returns the reason why the change of s needs a restore point, because it may modify data or affects other services. It returns ""
// if no restore point is needed.
func (c Change) whyRestorePoint(s ServiceChange) string {
	switch {
	case c.onlyChangesNodes(s):
		return ""
	case s.onlyWaits():
		return ""
	case s.Removed(), s.Plan.Has(plan.Create, plan.Remove):
		return "gains or loses a replica"
	case s.observed().Halted() && !s.StaysStopped(): // it starts again after `running = false`
		return "is stopped"
	case !s.Plan.Has(plan.Replace):
		return ""
	case !s.keepsImage():
		return "gets another image, which may do anything"
	case s.compose.Undecided: // it uses a variable that is unknown at plan time
		return "has a value that the plan lacks"
	case s.changesMounts(), s.mayChangeIDMapping():
		return "needs a change of its volumes"
	case s.restartsDependents():
		return "makes other services start again"
	case c.canWriteData(s, map[string]bool{}):
		return "can write to data, or reaches a service that can"
	}
	return ""
}

// keepsRunning reports whether the service keeps running while other services of the stack are stopped. With StackRecreate, all of these must hold:
//   - No data is restored, neither from an earlier restore point nor by rolling back an interrupted apply.
//   - The service has no reason of its own to restart.
//   - The service has no data, or freezing it is enough for a snapshot.
//
// The other strategies but StackReplace stop no service for the sake of another, so the question doesn't arise, and the result is false.
func (c Change) keepsRunning(s ServiceChange) bool {
	switch c.Strategy.Kind {
	case plan.StackReplace:
		return s.movesWithoutDowntime || !s.Plan.Has(plan.Replace)
	case plan.StackRecreate:
		rollsBack := c.privateState.Services.wasInterrupted() && !c.movesData() // the apply may have to roll back an interrupted one
		return !c.usesRestorePoint() && !rollsBack && c.needsNoRestart(s) && (!s.hasData() || c.mayBeFrozen(s))
	case plan.StackCreate, plan.StackInPlace, plan.StackRolling:
	}
	return false
}

// needsNoRestart reports whether the service has no reason of its own to be restarted.
func (c Change) needsNoRestart(s ServiceChange) bool {
	if s.Removed() || s.existing == nil || s.MayEnd() {
		return false
	}

	keepsServing := s.movesWithoutDowntime || (!s.Plan.Has(plan.Replace, plan.Start) && (c.onlyChangesNodes(s) || !s.changesReplicas()))
	hasSameConfig := maps.Equal(s.existing.KeyDigests, shortDigests(s.compose.Keys))
	// A service also restarts if it asks to after the update of another one (Follows), or if its network is set up inside the container (NeedsSetup).
	return keepsServing && hasSameConfig && !s.compose.Follows && !s.Want.App.Container.Options.Network.NeedsSetup()
}

// mayBeFrozen reports whether it is enough to freeze the service while its volumes are snapshotted, instead of stopping it. Such a snapshot is like a
// power cut, which PostgreSQL is designed to survive (except for unlogged tables, which are checked for later, on the server). Other
// programs may only save their data when they stop. In addition, no other service may share its volumes, and the data must stay on its node.
func (c Change) mayBeFrozen(s ServiceChange) bool {
	survivesPowerCut := s.compose.Database && s.existing.ImageInfo.IsPostgreSQL()
	sharesVolume := slices.ContainsFunc(c.Services, func(other ServiceChange) bool { return other.Name != s.Name && s.sharesVolumeWith(other) })
	hasOneRunningReplica := len(s.Plan.Tasks) == 1 && !s.IsStopped()
	return survivesPowerCut && hasOneRunningReplica && !s.writesOutsideVolumes() && !sharesVolume && !c.movesData()
}

// rootDiskOf decides whether a rollback also resets the root disk of a service that is not replaced. A service without a writable mount, such as a
// cache, keeps the data from its clients on its root disk.
func (c Change) rootDiskOf(s ServiceChange) plan.RootDisk {
	if c.Strategy.Kind != plan.StackRecreate || c.movesData() {
		return plan.LeaveDisk
	}
	if s.Removed() || s.compose.IsJob() || s.StaysStopped() || s.Plan.Has(plan.Create, plan.Replace) || s.writesData() {
		return plan.LeaveDisk
	}

	isClient := func(other ServiceChange) bool {
		return !other.Removed() && other.Name != s.Name && slices.Contains(other.compose.Reaches, s.Name)
	}
	switch {
	case s.compose.Database:
		return plan.ResetDisk
	case len(s.Want.App.Ports) > 0, c.joinsOtherStacks(s): // the disk also holds data from outside the stack, of which no copy would remain
		return plan.LeaveDisk
	case slices.ContainsFunc(c.Services, isClient):
		return plan.ResetDiskIfQuick // only services of this stack write to it, and the rollback resets their data too
	}
	return plan.LeaveDisk
}

// closesPorts reports whether the published ports of a service that keeps running must be closed during the update. Otherwise, clients could write
// data that a rollback would discard.
func (c Change) closesPorts(s ServiceChange) bool {
	// A proxy that reads labels names none of its backends, and these may need it in order to start.
	findsOwnBackends := s.Want.Page.Proxy != page.NoProxy && len(s.Want.App.Container.Options.Docker.Paths) > 0
	rollbackDiscardsWrites := c.canWriteData(s, map[string]bool{}) || findsOwnBackends || c.rootDiskOf(s) == plan.ResetDisk
	return c.Strategy.Kind == plan.StackRecreate && !c.movesData() && rollbackDiscardsWrites
}

// StopsService reports whether the change stops a service.
func (c Change) StopsService(s ServiceChange) bool {
	stopsAny := c.Strategy.Kind == plan.StackReplace || c.Strategy.Kind == plan.StackRecreate
	return stopsAny && !s.StaysStopped() && !s.Want.KeepsRunning
}
