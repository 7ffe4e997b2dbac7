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

// graph holds the Apps of a project.
type graph map[string]*node

// node is an App.
type node struct {
	instances  []*incus.Instance // in service, sorted by name
	upstreams  []string
	dependents []string
	awaited    bool // a dependent App connects by name, and may exit if this App isn't ready
	changing   bool // a rollout is in progress or was interrupted

	ranked      bool
	start, stop int            // the priorities that follow from its upstreams; 0 if it has none
	delays      map[string]int // by instance
}

func byName(a, b *incus.Instance) int { return cmp.Compare(a.Name, b.Name) }

func newGraph(list []incus.Instance) graph {
	g := graph{}
	serving := map[[2]string]*incus.Instance{}
	generations := map[*incus.Instance]int{}
	for n := range list {
		raw := &list[n]
		tags, ours, err := app.ParseTags(raw.Config)
		if !ours || err != nil {
			continue
		}
		if g[tags.App] == nil {
			g[tags.App] = &node{}
		}
		replica := [2]string{tags.App, tags.Replica}
		other := serving[replica]
		g[tags.App].changing = g[tags.App].changing || tags.Phase != app.Active || other != nil
		if tags.Phase == app.Active && (other == nil || generations[other] < tags.Generation) {
			serving[replica], generations[raw] = raw, tags.Generation
		}
	}
	for _, raw := range slices.SortedFunc(maps.Values(serving), byName) {
		name := raw.Config[app.KeyApp]
		g[name].instances = append(g[name].instances, raw)
		for _, other := range slices.Sorted(maps.Values(app.Uses(raw.Config))) {
			if g[other] == nil || other == name || slices.Contains(g[name].upstreams, other) {
				continue
			}
			g[name].upstreams, g[other].dependents = append(g[name].upstreams, other), append(g[other].dependents, name)
			g[other].awaited = g[other].awaited || raw.Config[app.KeyBinding] == "" // types with a binding, such as proxies, keep trying
		}
	}
	for _, name := range slices.Sorted(maps.Keys(g)) {
		g.rank(g[name])
	}
	g.assignDelays()
	return g
}

// rank sets the priorities of an App: it starts after, and stops before, each instance of its upstreams. A cycle ends at the App that is
// already being ranked.
func (g graph) rank(a *node) {
	if a.ranked {
		return
	}
	a.ranked = true
	for _, name := range a.upstreams {
		upstream := g[name]
		g.rank(upstream)
		for _, raw := range upstream.instances {
			a.start = min(a.start, -1, priority(raw, inventory.StartPriorityKey, upstream.start)-1)
			a.stop = max(a.stop, 1, priority(raw, inventory.StopPriorityKey, upstream.stop)+1)
		}
	}
}

// priority returns the user's value of a key, or else the derived one.
func priority(raw *incus.Instance, key string, derived int) int {
	if n, err := strconv.Atoi(raw.ExpandedConfig[key]); err == nil && setByUser(raw, key) {
		return n
	}
	return derived
}

// setByUser reports whether a key comes from the App's configuration or a profile, or was set by hand.
func setByUser(raw *incus.Instance, key string) bool {
	return raw.ExpandedConfig[key] != "" && inventory.OrderOf(raw.Config)[key] == ""
}

// related returns the given Apps, and all Apps that upstreams connect them with in either direction.
func (g graph) related(names []string) []string {
	found := map[string]bool{}
	for next := slices.Clone(names); len(next) > 0; next = next[1:] {
		if a := g[next[0]]; a != nil && !found[next[0]] {
			found[next[0]] = true
			next = append(append(next, a.upstreams...), a.dependents...)
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// keys returns the order of an App's instance as Incus keys, without those that the user has set.
func (g graph) keys(a *node, raw *incus.Instance) map[string]string {
	keys := map[string]string{}
	derived := map[string]int{inventory.StartPriorityKey: a.start, inventory.StopPriorityKey: a.stop, inventory.StartDelayKey: a.delays[raw.Name]}
	for key, value := range derived {
		if value != 0 && !setByUser(raw, key) {
			keys[key] = strconv.Itoa(value)
		}
	}
	return keys
}
