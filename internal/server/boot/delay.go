package boot

import (
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus doesn't wait until an instance is ready, and restarts a failing instance only ten times, without a pause. So an upstream gets a
// delay, which Incus waits out before it starts the next instance. All values are seconds.
const (
	shortestDelay = 10
	longestDelay  = 120
	// delayBudget is shared by the upstreams of a project. Incus isn't ready until the last delay has passed, and its systemd unit allows 600 s.
	delayBudget = 240
)

// enoughWaits is how many later waits make an upstream's own needless. One would do, but the user may stop that instance by hand.
const enoughWaits = 2

// wait is the time that the dependents of an App need after the start of its last instance on a node.
type wait struct {
	app     *node
	after   *incus.Instance
	seconds int
}

// waits returns twice the time that an App has needed to become healthy, because a boot is slower.
func (a *node) waits() (all []wait) {
	if !a.awaited {
		return nil
	}
	seconds := shortestDelay
	for _, raw := range a.instances {
		startup, _ := strconv.Atoi(raw.Config[app.KeyStartup])
		seconds = max(seconds, 2*min(startup, longestDelay/2))
	}

	for _, raw := range a.instances {
		isLater := func(other *incus.Instance) bool { return other.Location == raw.Location && other.Name > raw.Name }
		if !slices.ContainsFunc(a.instances, isLater) {
			all = append(all, wait{a, raw, seconds})
		}
	}
	return all
}

func (w wait) priority() int { return priority(w.after, inventory.StartPriorityKey, w.app.start) }

// covers reports whether a wait also gives another upstream its time. Incus starts the instances of one priority by name, and their
// dependents after them all.
func (w wait) covers(other wait) bool {
	autostart := w.after.ExpandedConfig[inventory.BootKey]
	starts := (w.after.Running() || w.app.changing) && (autostart == "" || app.IsTrue(autostart))
	follows := w.after.Location == other.after.Location && w.priority() == other.priority() && w.after.Name > other.after.Name
	return starts && follows && w.seconds >= other.seconds && !setByUser(w.after, inventory.StartDelayKey)
}

// assignDelays gives a delay only to the upstreams that need their own, because delays add up.
func (g graph) assignDelays() {
	var all []wait
	for _, a := range g {
		a.delays = map[string]int{}
		all = append(all, a.waits()...)
	}

	needed := slices.DeleteFunc(slices.Clone(all), func(w wait) bool {
		covering := slices.DeleteFunc(slices.Clone(all), func(other wait) bool { return !other.covers(w) })
		return len(covering) >= enoughWaits
	})
	apps := map[*node]bool{}
	for _, w := range needed {
		apps[w.app] = true
	}
	for _, w := range needed {
		w.app.delays[w.after.Name] = min(w.seconds, max(delayBudget/len(apps), 1))
	}
}

// awaited returns the Apps whose delays depend on each other.
func (g graph) awaited() (names []string) {
	for name, a := range g {
		if a.awaited {
			names = append(names, name)
		}
	}
	return names
}
