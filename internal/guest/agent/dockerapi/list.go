package dockerapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file decides which containers the Docker API lists, and which events lead from one list to the next. Its main concern is that a reverse proxy
// keeps correct routes while an update replaces instances. The file does no I/O.

// containerList is the result of one poll. It is immutable once the poll has published it.
type containerList struct {
	entries       map[string]entry // keyed by container ID; nil before the first poll
	mayChangeSoon bool             // the list may change without an Incus event, so poll again soon
}

// replicaInstance is an Incus instance with its parsed tags.
type replicaInstance struct {
	incus.Instance
	tags app.Tags
}

// rank returns the sort key for choosing among the instances of one replica. The highest wins: running before stopped, then promoted (active) before
// not promoted, then newer before older.
func (i replicaInstance) rank() []int {
	rank := []int{0, 0, i.tags.Generation} // is running, is promoted, generation
	if stateOf(i.Instance) != container.StateExited {
		rank[0] = 1
	}
	if i.tags.Phase == app.Active {
		rank[1] = 1
	}
	return rank
}

// chooseInstances returns one instance for each replica, keyed by container ID. During an update, a replica has both its old instance and a candidate
// that is still being tested. If both were listed, a proxy would send requests to the candidate too.
func chooseInstances(project string, all []incus.Instance) map[string]replicaInstance {
	chosen := map[string]replicaInstance{}
	for _, raw := range all {
		tags, _, _ := app.ParseTags(raw.Config) // tags from a later release are usable, because new formats only add to them
		i := replicaInstance{raw, tags}
		id := containerID(project, tags.App, tags.Replica)
		if other, has := chosen[id]; isWorkload(raw) && (!has || slices.Compare(i.rank(), other.rank()) > 0) {
			chosen[id] = i
		}
	}
	return chosen
}

// outageCause is the reason why a container has stopped serving.
type outageCause int

const (
	causeUnknown         outageCause = iota
	causeNodeUnreachable             // its node doesn't respond
	causeUpdate                      // an apply or a backup holds its owner's lock
)

// carryOver copies entries from the previous list if they were serving and are only temporarily out of service, unless another replica of the same
// App is serving. When the last container of a route disappears, a proxy deletes the route and responds with 404. If the container stays listed,
// clients wait for the update instead. causeFor tells why an entry has stopped serving.
func (list *containerList) carryOver(previous *containerList, now time.Time, causeFor func(entry) outageCause) {
	served := map[string]bool{}
	for _, e := range list.entries {
		served[e.app] = served[e.app] || e.isServing()
	}

	for id, e := range previous.entries {
		if !e.isServing() || served[e.app] {
			continue
		}

		cause := causeFor(e)
		if cause == causeUpdate {
			e.lastLockedAt = now
		}

		// An apply can release its lock before the instance that it has started has passed its own first health check. Keep the entry until then. An
		// instance counts as started by the apply if it started before the lock was last seen.
		awaitsCheck := list.entries[id].health == container.Starting && list.entries[id].started.Before(e.lastLockedAt)
		if cause == causeUpdate || cause == causeNodeUnreachable || awaitsCheck {
			if list.entries[id].hasClosedAddress() { // the update has hidden the container's address, so the old entry must not reveal it
				e = e.withClosedAddress()
			}
			list.entries[id] = e
			list.mayChangeSoon = true
		}
	}
}

// assumedPrevious returns a substitute for the previous list, for use in the agent's first poll. It assumes that every container was serving, because
// an update in progress may have stopped a service whose labels define Traefik middlewares that other routes need. The entries are closed (given an
// unreachable address), because their real addresses may lead to an untested new version by now.
func (list *containerList) assumedPrevious() *containerList {
	before := &containerList{entries: map[string]entry{}}
	for id, e := range list.entries {
		e.state = container.StateRunning
		e.health = ""
		before.entries[id] = e.withClosedAddress()
	}
	return before
}

// sorted returns the entries newest first, as Docker does.
func (list *containerList) sorted() []entry {
	return slices.SortedFunc(maps.Values(list.entries), func(a, b entry) int { return cmp.Or(b.created.Compare(a.created), cmp.Compare(a.name, b.name)) })
}

// find looks up a container by its ID, its name or a unique prefix of its ID. It also accepts a host name, which is how a client in a container looks
// itself up. It returns false if there is no match or more than one.
func (list *containerList) find(text string) (entry, bool) {
	for _, matches := range []func(entry) bool{
		func(e entry) bool { return e.id == text || e.name == strings.TrimPrefix(text, "/") },
		func(e entry) bool { return e.hostname == text },
		func(e entry) bool { return strings.HasPrefix(e.id, text) },
	} {
		found := slices.DeleteFunc(slices.Collect(maps.Values(list.entries)), func(e entry) bool { return !matches(e) })
		if len(found) > 0 {
			return found[0], len(found) == 1
		}
	}
	return entry{}, false
}

// actionsBetween returns the Docker events that describe the change of a container between two polls. A zero entry means that the container doesn't
// exist in that poll.
func actionsBetween(before, after entry) (all []events.Action) {
	if before.id == "" {
		all = append(all, events.ActionCreate)
	}
	keptRunning := before.isUp() && after.isUp() && after.isSameRun(before)
	if before.isUp() && !keptRunning {
		all = append(all, events.ActionDie, events.ActionStop)
	}

	// Traefik and Caddy reread labels and addresses only after a start event, so send one whenever anything that affects routing has changed.
	sameRouting := before.address == after.address && maps.Equal(before.labels, after.labels) && maps.EqualFunc(before.ports, after.ports, slices.Equal) &&
		maps.EqualFunc(before.networks, after.networks, slices.Equal) && before.name == after.name
	restartHasEnded := before.state == container.StateRestarting && after.state == container.StateRunning
	switch {
	case after.id == "":
		return append(all, events.ActionDestroy)
	case after.isUp() && (!keptRunning || !sameRouting), restartHasEnded:
		all = append(all, events.ActionStart)
	case keptRunning && before.state != after.state && after.state == container.StatePaused:
		all = append(all, events.ActionPause)
	case keptRunning && before.state != after.state && before.state == container.StatePaused:
		all = append(all, events.ActionUnPause)
	}

	healthIsNew := after.health != before.health || !keptRunning
	if healthIsNew && (after.health == container.Healthy || after.health == container.Unhealthy) {
		all = append(all, events.ActionHealthStatus+": "+events.Action(after.health))
	}
	return all
}
