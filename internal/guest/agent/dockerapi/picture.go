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

// picture is the result of a survey. Nothing changes it afterwards.
type picture struct {
	entries     map[string]entry // by ID
	isUnsettled bool             // it may change without an event of Incus
}

// replicaInstance is an instance of a workload.
type replicaInstance struct {
	incus.Instance
	tags app.Tags
}

// rank is highest for the instance that runs, then for the promoted one, then for the newest.
func (i replicaInstance) rank() []int {
	rank := []int{0, 0, i.tags.Generation}
	if stateOf(i.Instance) != container.StateExited {
		rank[0] = 1
	}
	if i.tags.Phase == app.Active {
		rank[1] = 1
	}
	return rank
}

// choose returns one instance for each replica, by its ID. With all of them, a proxy would send requests to a candidate beside the old instance.
func choose(project string, all []incus.Instance) map[string]replicaInstance {
	chosen := map[string]replicaInstance{}
	for _, raw := range all {
		tags, _, _ := app.ParseTags(raw.Config) // a later format only adds
		i := replicaInstance{raw, tags}
		id := idOf(project, tags.App, tags.Replica)
		if other, has := chosen[id]; isWorkload(raw) && (!has || slices.Compare(i.rank(), other.rank()) > 0) {
			chosen[id] = i
		}
	}
	return chosen
}

// cause says why an entry no longer serves.
type cause int

const (
	unexplained cause = iota
	outOfSight
	inUpdate
)

// keep puts back the entries that have served and may soon again, unless another replica serves. Without its last server, a proxy would
// delete the route and answer 404. With it, clients wait for the update.
func (p *picture) keep(before *picture, now time.Time, causeFor func(entry) cause) {
	served := map[string]bool{}
	for _, e := range p.entries {
		served[e.app] = served[e.app] || e.serves()
	}

	for id, e := range before.entries {
		if !e.serves() || served[e.app] {
			continue
		}

		why := causeFor(e)
		if why == inUpdate {
			e.locked = now
		}
		// An apply doesn't wait until the instance that it has started has checked itself.
		awaitsCheck := p.entries[id].health == container.Starting && p.entries[id].started.Before(e.locked)
		if why == inUpdate || why == outOfSight || awaitsCheck {
			if p.entries[id].isClosed() {
				e = e.closed()
			}
			p.entries[id] = e
			p.isUnsettled = true
		}
	}
}

// presumed stands in for the picture before the first one. An update may have stopped a service whose middlewares other routes need, so each
// entry counts as one that has served. It is closed, because its address may belong to another version by now.
func (p *picture) presumed() *picture {
	before := &picture{entries: map[string]entry{}}
	for id, e := range p.entries {
		e.state = container.StateRunning
		e.health = ""
		before.entries[id] = e.closed()
	}
	return before
}

// sorted returns the newest entry first, as Docker does.
func (p *picture) sorted() []entry {
	return slices.SortedFunc(maps.Values(p.entries), func(a, b entry) int { return cmp.Or(b.created.Compare(a.created), cmp.Compare(a.name, b.name)) })
}

// find takes an ID, a name, or the beginning of one ID. It also takes a host name, by which a client looks for itself.
func (p *picture) find(text string) (entry, bool) {
	for _, matches := range []func(entry) bool{
		func(e entry) bool { return e.id == text || e.name == strings.TrimPrefix(text, "/") },
		func(e entry) bool { return e.hostname == text },
		func(e entry) bool { return strings.HasPrefix(e.id, text) },
	} {
		found := slices.DeleteFunc(slices.Collect(maps.Values(p.entries)), func(e entry) bool { return !matches(e) })
		if len(found) > 0 {
			return found[0], len(found) == 1
		}
	}
	return entry{}, false
}

// actionsBetween returns Docker's events for a change. The zero entry stands for none.
func actionsBetween(before, now entry) (all []events.Action) {
	if before.id == "" {
		all = append(all, events.ActionCreate)
	}
	goesOn := before.isUp() && now.isUp() && now.isSameRun(before)
	if before.isUp() && !goesOn {
		all = append(all, events.ActionDie, events.ActionStop)
	}

	// Traefik and Caddy read labels and addresses again only after a start.
	routesAlike := before.address == now.address && maps.Equal(before.labels, now.labels) && maps.EqualFunc(before.ports, now.ports, slices.Equal) &&
		maps.EqualFunc(before.networks, now.networks, slices.Equal) && before.name == now.name
	switch {
	case now.id == "":
		return append(all, events.ActionDestroy)
	case now.isUp() && (!goesOn || !routesAlike), before.state == container.StateRestarting && now.state == container.StateRunning:
		all = append(all, events.ActionStart)
	case goesOn && before.state != now.state && now.state == container.StatePaused:
		all = append(all, events.ActionPause)
	case goesOn && before.state != now.state && before.state == container.StatePaused:
		all = append(all, events.ActionUnPause)
	}

	isNews := now.health != before.health || !goesOn
	if isNews && (now.health == container.Healthy || now.health == container.Unhealthy) {
		all = append(all, events.ActionHealthStatus+": "+events.Action(now.health))
	}
	return all
}
