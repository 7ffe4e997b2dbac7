package stack

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// In a rolling update, the new instances of some services start beside the old ones. Nothing stops, so there is no restore point.

func (s ServiceChange) changesReplicas() bool {
	return s.Plan.Has(plan.Create, plan.Replace, plan.Remove)
}

// asksToRoll reports whether the file allows a rolling update. A global service also gains and loses nodes that way.
func (s ServiceChange) asksToRoll() bool {
	return !s.Removed() && (s.movesFirst || s.service.Deploy.StartsFirst || (s.service.Deploy.Global && !s.Plan.Has(plan.Replace)))
}

// obstacle says why a service that asks for it can't roll; empty if it can.
func (s ServiceChange) obstacle() string {
	switch {
	case s.seen().First() == nil:
		return "it has no instance yet"
	case !s.before.Pooled:
		return "this update first gives it the names for that"
	case !s.Plan.Has(plan.Replace):
		return ""
	case !s.sharesSafely:
		return "the old and the new instance would write to the same volume or folder. If the software allows that, say why in share_safe"
	case s.scarceDevice() != "":
		return "only one instance can have " + s.scarceDevice()
	case s.changesMounts(), s.changesIDs():
		return "the update changes its volumes"
	case s.isAwaited(), s.Want.App.Container.Options.Network.Special():
		return "other services must start again after it, or share its network"
	}
	return ""
}

// scarceDevice describes a device, other than a disk, that two instances can't have; empty for none.
func (s ServiceChange) scarceDevice() string {
	devices := s.Want.App.Devices
	for _, one := range app.ExclusiveResources(devices) {
		if devices[one.Device]["type"] != "disk" {
			return one.String()
		}
	}
	return ""
}

// whyNotRolling says why the change can't be a rolling update; empty if it can.
func (c Change) whyNotRolling() string {
	for _, s := range c.Services {
		suspended := slices.ContainsFunc(s.seen().Instances(), func(i *inventory.Instance) bool { return i.Suspended || i.Halted })
		switch {
		case suspended && !s.StaysStopped():
			return "it is stopped"
		case !s.changesReplicas():
		case !s.asksToRoll():
			return fmt.Sprintf("service %s changes too, and has no order: start-first", s.Name)
		case s.obstacle() != "":
			return fmt.Sprintf("service %s can't start first: %s", s.Name, s.obstacle())
		case s.before.Bridge != c.bridges[s.Want.App.Name]:
			return "its networks change"
		}
	}
	if c.restores() || c.movesData() {
		return "its data is restored or moves"
	}
	return ""
}

// wantsRolling reports whether a service that changes asks for a rolling update.
func (c Change) wantsRolling() bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.changesReplicas() && s.asksToRoll() })
}

// roll applies update_config to a request that rolls.
func (s ServiceChange) roll(want *plan.Request) {
	if update := s.service.Deploy; want.StartsFirst() {
		want.Rollout.MaxParallel = update.Parallelism
		want.Rollout.SettleTime = max(want.Rollout.SettleTime, update.Pause)
	}
}

func (c Change) rollingNotices() app.Warnings {
	var names []string
	for _, s := range c.Services {
		if s.Want.StartsFirst() && !s.movesFirst {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	text := fmt.Sprintf("the replicas of %s are replaced while the stack serves. If one fails, all return to the old version. "+
		"The other services keep running, so no restore point is taken, and a rollback doesn't undo what the new version has written.",
		strings.Join(names, ", "))
	return app.Warnings{{Title: "Rolling update", Text: text, Kind: app.Downtime}}
}
