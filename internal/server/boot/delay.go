package boot

import (
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file computes the start delays of upstreams. At boot, Incus does not wait for an instance to become ready, and it restarts a failing instance
// only ten times, with no backoff. An App that exits because its database is not ready could therefore stay down. To prevent that, the upstream gets
// a delay, for which Incus waits before it starts the next instance.

// All values are in seconds.
const (
	shortestDelay = 10
	longestDelay  = 120
	// delayBudget limits the total of the delays in a project. Incus is not ready until the last delay has passed, and its systemd unit allows 600 s.
	delayBudget = 240
)

// minCoveringWaits is the number of later waits that make an upstream's own delay unnecessary. One would be enough, but the user may stop the instance
// that has that delay.
const minCoveringWaits = 2

// wait is the time that an upstream App needs to become ready, counted from the start of its last instance on a cluster node.
type wait struct {
	app          *appNode
	lastInstance *incus.Instance // the last in name order, in which Incus starts them; it would get the delay
	seconds      int
}

// waits returns one wait for each cluster node on which the App has instances, or nil if no other App has to wait for this App. The duration is twice
// the recorded startup time, because instances start more slowly while the server boots.
func (a *appNode) waits() (all []wait) {
	if !a.needsStartDelay {
		return nil
	}
	seconds := shortestDelay
	for _, raw := range a.instances {
		startup, _ := strconv.Atoi(raw.Config[app.KeyStartup])
		seconds = max(seconds, 2*min(startup, longestDelay/2)) // twice the startup time, but at most longestDelay
	}

	for _, raw := range a.instances {
		isLater := func(other *incus.Instance) bool { return other.Location == raw.Location && other.Name > raw.Name }
		if !slices.ContainsFunc(a.instances, isLater) {
			all = append(all, wait{a, raw, seconds})
		}
	}
	return all
}

func (w wait) startPriority() int {
	return priority(w.lastInstance, inventory.StartPriorityKey, w.app.startPriority)
}

// covers reports whether w also gives the upstream of other enough time to start. Incus starts the instances of one priority in the order of their
// names, and their dependents only after all of them, so a delay benefits all earlier instances of the same priority.
func (w wait) covers(other wait) bool {
	autostart := w.lastInstance.ExpandedConfig[inventory.BootKey]
	// An instance of an App that is being updated may be stopped only for the moment.
	startsAtBoot := (w.lastInstance.Running() || w.app.isInRollout) && (autostart == "" || app.IsTrue(autostart))
	isOnSameNode := w.lastInstance.Location == other.lastInstance.Location
	startsLater := isOnSameNode && w.startPriority() == other.startPriority() && w.lastInstance.Name > other.lastInstance.Name
	return startsAtBoot && startsLater && w.seconds >= other.seconds && !setByUser(w.lastInstance, inventory.StartDelayKey)
}

// assignDelays sets the delays of all Apps. Because delays add up, it skips the upstreams that are covered by the waits of other upstreams, and
// divides delayBudget among the rest.
func (g graph) assignDelays() {
	var all []wait
	for _, a := range g {
		a.delays = map[string]int{}
		all = append(all, a.waits()...)
	}

	needed := slices.DeleteFunc(slices.Clone(all), func(w wait) bool {
		covering := slices.DeleteFunc(slices.Clone(all), func(other wait) bool { return !other.covers(w) })
		return len(covering) >= minCoveringWaits
	})

	apps := map[*appNode]bool{}
	for _, w := range needed {
		apps[w.app] = true
	}
	for _, w := range needed {
		w.app.delays[w.lastInstance.Name] = min(w.seconds, max(delayBudget/len(apps), 1))
	}
}

// appsNeedingDelay returns the names of the Apps that other Apps have to wait for. Their delays share delayBudget.
func (g graph) appsNeedingDelay() (names []string) {
	for name, a := range g {
		if a.needsStartDelay {
			names = append(names, name)
		}
	}
	return names
}
