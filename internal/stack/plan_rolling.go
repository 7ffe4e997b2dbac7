package stack

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file decides whether a change can be a rolling update, in which new instances start while the old ones still serve. No service stops, so a
// rolling update has no restore point.

// changesReplicas reports whether the change creates, replaces or removes an instance of the service.
func (s ServiceChange) changesReplicas() bool {
	return s.Plan.Has(plan.Create, plan.Replace, plan.Remove)
}

// asksToRoll reports whether the service requests a rolling update, normally with `order: start-first`. Replicas that only move between nodes, and a
// global service (one replica per node) that only gains or loses nodes, are also rolled.
func (s ServiceChange) asksToRoll() bool {
	return !s.Removed() && (s.movesWithoutDowntime || s.compose.Deploy.StartsFirst || (s.compose.Deploy.Global && !s.Plan.Has(plan.Replace)))
}

// whyCannotRoll returns the reason why a service that requests a rolling update cannot get one, or "" if it can.
func (s ServiceChange) whyCannotRoll() string {
	switch {
	case s.observed().First() == nil:
		return "it has no instance yet"
	case !s.existing.HasPooledDNS: // its DNS names point to one instance, not to whichever replicas serve
		return "this update first gives it the names for that"
	case !s.Plan.Has(plan.Replace): // replicas are only added or removed, so no old and new instance of one replica overlap
		return ""
	case !s.canShareMounts:
		return "the old and the new instance would write to the same volume or folder. If the software allows that, say why in share_safe"
	case s.exclusiveDevice() != "":
		return "only one instance can have " + s.exclusiveDevice()
	case s.changesMounts(), s.mayChangeIDMapping():
		return "the update changes its volumes"
	case s.restartsDependents(), s.Want.App.Container.Options.Network.NeedsSetup(): // NeedsSetup: e.g. services share a network namespace
		return "other services must start again after it, or share its network"
	}
	return ""
}

// exclusiveDevice describes a device of the service, other than a disk, that only one instance can use at a time. It returns "" if there is none.
func (s ServiceChange) exclusiveDevice() string {
	devices := s.Want.App.Devices
	for _, one := range app.ExclusiveResources(devices) {
		if devices[one.Device]["type"] != "disk" {
			return one.String()
		}
	}
	return ""
}

// whyNotRolling returns the reason why the change as a whole cannot be a rolling update, or "" if it can.
func (c Change) whyNotRolling() string {
	for _, s := range c.Services {
		// A Suspended instance was stopped by an earlier update, and a Halted one by `running = false`.
		suspended := slices.ContainsFunc(s.observed().Instances(), func(i *inventory.Instance) bool { return i.Suspended || i.Halted })
		switch {
		case suspended && !s.StaysStopped():
			return "it is stopped"
		case !s.changesReplicas(): // an unchanged service is no obstacle
		case !s.asksToRoll():
			return fmt.Sprintf("service %s changes too, and has no order: start-first", s.Name)
		case s.whyCannotRoll() != "":
			return fmt.Sprintf("service %s can't start first: %s", s.Name, s.whyCannotRoll())
		case s.existing.Bridge != c.bridges[s.Want.App.Name]:
			return "its networks change"
		}
	}
	if c.usesRestorePoint() || c.movesData() {
		return "its data is restored or moves"
	}
	return ""
}

// wantsRolling reports whether any service with changed replicas requests a rolling update.
func (c Change) wantsRolling() bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.changesReplicas() && s.asksToRoll() })
}

// applyUpdateConfig copies the parallelism and the delay from the service's update_config into want, if the service gets a rolling update.
func (s ServiceChange) applyUpdateConfig(want *plan.Request) {
	if update := s.compose.Deploy; want.StartsFirst() {
		want.Rollout.MaxParallel = update.Parallelism
		want.Rollout.SettleTime = max(want.Rollout.SettleTime, update.Pause)
	}
}

// rollingWarnings warns that a rolling update takes no restore point.
func (c Change) rollingWarnings() app.Warnings {
	var names []string
	for _, s := range c.Services {
		if s.Want.StartsFirst() && !s.movesWithoutDowntime {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	text := fmt.Sprintf("the replicas of %s are replaced while the stack serves. If one fails, all return to the old version. "+
		"The other services keep running, so no restore point is taken, and a rollback doesn't undo what the new version has written.",
		strings.Join(names, ", "))
	return app.Warnings{{Title: "Rolling update", Text: text, Kind: app.DowntimeNotice}}
}
