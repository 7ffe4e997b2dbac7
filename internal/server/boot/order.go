package boot

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file builds the dependency graph of a project's Apps from the tags of their instances, and derives start and stop priorities from it.

// graph is the dependency graph of a project's Apps, keyed by App name.
type graph map[string]*appNode

// appNode is an App in the dependency graph.
type appNode struct {
	instances       []*incus.Instance // the active instance of each replica, sorted by name
	upstreams       []string          // the Apps that this App depends on
	dependents      []string          // the Apps that depend on this App
	needsStartDelay bool              // a dependent App connects to this App by name, and may exit if this App isn't ready
	isInRollout     bool              // a rollout is in progress or was interrupted

	visited                     bool           // assignPriorities has visited this App
	startPriority, stopPriority int            // priorities derived from the upstreams; 0 if the App has none
	delays                      map[string]int // start delays in seconds, keyed by instance name
}

func byName(a, b *incus.Instance) int { return cmp.Compare(a.Name, b.Name) }

// newGraph builds the graph from all instances of a project, and computes the priorities and delays.
func newGraph(list []incus.Instance) graph {
	g := graph{}

	// Find the newest active instance of each replica. An instance that isn't active, or a second one in a replica, indicates a rollout.
	serving := map[[2]string]*incus.Instance{} // keyed by App and replica
	generations := map[*incus.Instance]int{}
	for n := range list {
		raw := &list[n]
		tags, isManaged, err := app.ParseTags(raw.Config)
		if !isManaged || err != nil {
			continue
		}
		if g[tags.App] == nil {
			g[tags.App] = &appNode{}
		}
		replica := [2]string{tags.App, tags.Replica}
		other := serving[replica]
		g[tags.App].isInRollout = g[tags.App].isInRollout || tags.Phase != app.Active || other != nil
		if tags.Phase == app.Active && (other == nil || generations[other] < tags.Generation) {
			serving[replica], generations[raw] = raw, tags.Generation
		}
	}

	// Add the edges between the Apps and their upstreams.
	for _, raw := range slices.SortedFunc(maps.Values(serving), byName) {
		name := raw.Config[app.KeyApp]
		g[name].instances = append(g[name].instances, raw)
		for _, other := range slices.Sorted(maps.Values(app.Uses(raw.Config))) {
			if g[other] == nil || other == name || slices.Contains(g[name].upstreams, other) {
				continue
			}
			g[name].upstreams, g[other].dependents = append(g[name].upstreams, other), append(g[other].dependents, name)
			// Apps with the tag KeyBinding, such as proxies, are configured with the addresses of their upstreams. They keep retrying and need no delay.
			connectsByName := raw.Config[app.KeyBinding] == ""
			g[other].needsStartDelay = g[other].needsStartDelay || connectsByName
		}
	}

	for _, name := range slices.Sorted(maps.Keys(g)) {
		g.assignPriorities(g[name])
	}
	g.assignDelays()
	return g
}

// assignPriorities sets the priorities of an App so that it starts after, and stops before, every instance of its upstreams. In a dependency cycle,
// the recursion ends at the App that was already visited.
func (g graph) assignPriorities(a *appNode) {
	if a.visited {
		return
	}
	a.visited = true
	for _, name := range a.upstreams {
		upstream := g[name]
		g.assignPriorities(upstream)
		for _, raw := range upstream.instances {
			// Incus handles higher priorities first, both at boot and at shutdown. The bounds -1 and 1 also put the App after (at boot) and before (at
			// shutdown) all instances with the default priority 0.
			a.startPriority = min(a.startPriority, -1, priority(raw, inventory.StartPriorityKey, upstream.startPriority)-1)
			a.stopPriority = max(a.stopPriority, 1, priority(raw, inventory.StopPriorityKey, upstream.stopPriority)+1)
		}
	}
}

// priority returns the user's value for a priority key, or derived if the user has set none.
func priority(raw *incus.Instance, key string, derived int) int {
	if n, err := strconv.Atoi(raw.ExpandedConfig[key]); err == nil && setByUser(raw, key) {
		return n
	}
	return derived
}

// setByUser reports whether a key comes from the App's configuration or a profile, or was set by hand.
func setByUser(raw *incus.Instance, key string) bool {
	derivedKeys := inventory.OrderOf(raw.Config) // the keys that the provider has set from this graph
	return raw.ExpandedConfig[key] != "" && derivedKeys[key] == ""
}

// connectedApps returns the given Apps and all Apps that are connected to them in the graph, as upstreams or as dependents, at any distance.
func (g graph) connectedApps(names []string) []string {
	found := map[string]bool{}
	for next := slices.Clone(names); len(next) > 0; next = next[1:] {
		if a := g[next[0]]; a != nil && !found[next[0]] {
			found[next[0]] = true
			next = append(append(next, a.upstreams...), a.dependents...)
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// orderKeys returns the Incus keys for the priorities and the delay of an instance. It omits the keys that the user has set.
func (g graph) orderKeys(a *appNode, raw *incus.Instance) map[string]string {
	keys := map[string]string{}
	derived := map[string]int{
		inventory.StartPriorityKey: a.startPriority, inventory.StopPriorityKey: a.stopPriority, inventory.StartDelayKey: a.delays[raw.Name],
	}
	for key, value := range derived {
		if value != 0 && !setByUser(raw, key) {
			keys[key] = strconv.Itoa(value)
		}
	}
	return keys
}
