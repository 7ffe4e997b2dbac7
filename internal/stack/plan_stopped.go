package stack

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file handles services with `running = false`. Such a service keeps its stopped instances, and changes to its configuration are deferred until
// it is started again.

// stopMode describes how `running = false` affects a service in a change.
type stopMode int

const (
	notStopped                stopMode = iota
	stoppedUnchanged                   // the service keeps its instances
	stoppedWithPendingChanges          // the service keeps its instances, and its changes are deferred
	stoppedAfterStart                  // the service needs new instances, which are stopped after passing their health gate
)

// IsStopped reports whether the service is stopped after the change.
func (s ServiceChange) IsStopped() bool { return s.stopMode != notStopped }

// StaysStopped reports whether the service is stopped and the change starts none of its instances, not even temporarily.
func (s ServiceChange) StaysStopped() bool {
	return s.stopMode == stoppedUnchanged || s.stopMode == stoppedWithPendingChanges
}

// NeedsStop reports whether an instance of the service is running, or would start after a reboot.
func (s ServiceChange) NeedsStop() bool {
	// An instance stays down after a reboot if `running = false` has stopped it (Halted), or if its program has exited normally (Ended).
	return slices.ContainsFunc(s.observed().Instances(), func(i *inventory.Instance) bool { return i.Running() || (!i.Halted && !s.existing.Ended) })
}

// HasDeferredChanges reports whether any stopped service has deferred changes, so that its instances differ from the Compose files after the apply.
func (c Change) HasDeferredChanges() bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.stopMode == stoppedWithPendingChanges })
}

// applyStopped adjusts the plan of s if the service has `running = false`. The plan was computed as if the service should run.
func (c Change) applyStopped(s ServiceChange) ServiceChange {
	switch {
	case s.Removed() || !c.Overrides[s.Name].Stopped:
		return s
	case c.needsInstances(s):
		s.stopMode = stoppedAfterStart
		return s
	}

	s.stopMode = stoppedUnchanged
	if s.changesReplicas() || !maps.Equal(s.existing.KeyDigests, shortDigests(s.compose.Keys)) {
		s.stopMode = stoppedWithPendingChanges
	}
	s.Want.Stopped = true
	s.Want.Ended = true // the engine requires this together with Stopped
	s.Plan = plan.Unchanged(s.observed())
	return s
}

// needsInstances reports whether a stopped service needs new instances right away, because it would otherwise have none that could be started after
// the change.
func (c Change) needsInstances(s ServiceChange) bool {
	if s.observed().First() == nil || s.existing.Image == "" { // no instance, or only one from an interrupted creation
		return true
	}
	return c.usesRestorePoint() || s.leavesNode() || s.existing.Bridge != c.bridges[s.Want.App.Name]
}

func (p *planner) warnOfStopped() {
	for _, s := range p.Services {
		switch s.stopMode {
		case stoppedWithPendingChanges:
			p.Warnings.Add(app.Warning{Title: "Changes wait for the next start", Kind: app.ShownOnce,
				Text: fmt.Sprintf("service %s has running = false, so it keeps its present instances.", s.Name)})
		case stoppedAfterStart:
			p.Warnings.Addf("Stopped service runs for a moment", "service %s has running = false, but needs a new instance. That runs until the apply "+
				"has checked it. To leave the service out instead, set skip = true in its overrides.", s.Name)
		case notStopped, stoppedUnchanged:
		}
	}
}
