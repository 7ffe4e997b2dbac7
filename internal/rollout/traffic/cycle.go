package traffic

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// cycleProblems returns an error if a new upstream of an App (another App that it depends on) would create a dependency cycle. A cycle through
// upstreams that the App already has is only a warning, so that the Apps in the cycle can still be changed and destroyed. d describes the Apps
// that are deployed now.
//
// planned holds the upstreams of the other Apps in the same Terraform plan. Both their current and their planned upstreams count, because Terraform
// may apply the Apps in any order.
func (d dependencies) cycleProblems(a renderer.App, planned map[string][]string) []inventory.Problem {
	currentUpstreams := func(name string) []string { return slices.Sorted(maps.Values(d.apps[name].uses)) }
	existing, wanted := currentUpstreams(a.Name), a.Named()
	added := slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return slices.Contains(existing, name) })

	if cycle := findCycle(a.Name, added, func(name string) []string { return append(currentUpstreams(name), planned[name]...) }); cycle != "" {
		return []inventory.Problem{{Err: fmt.Errorf("%w: its upstreams form a cycle: %s. Remove one of these upstreams. "+
			"If the same apply already removes one, apply that change first", inventory.ErrRefused, cycle)}}
	}

	if cycle := findCycle(a.Name, wanted, currentUpstreams); cycle != "" {
		return []inventory.Problem{{
			WarningTitle: "Upstreams form a cycle",
			Err:          fmt.Errorf("each of these Apps waits for the next: %s. Remove one of these upstreams", cycle),
		}}
	}
	return nil
}

// findCycle returns the shortest path from the named App through one of the given upstreams back to itself, such as "a → b → a", or "" if there is
// none. uses returns the upstreams of an App. The search is breadth-first.
func findCycle(name string, upstreams []string, upstreamsOf func(name string) []string) string {
	parent := map[string]string{} // for each App found, the App that it was reached from
	queue := slices.Clone(upstreams)
	for _, other := range queue {
		parent[other] = name
	}

	for ; len(queue) > 0; queue = queue[1:] {
		current := queue[0]
		if current == name {
			path := []string{name}
			for step := parent[name]; step != name; step = parent[step] {
				path = append(path, step)
			}
			slices.Reverse(path)
			return name + " → " + strings.Join(path, " → ")
		}
		for _, upstream := range upstreamsOf(current) {
			if _, visited := parent[upstream]; !visited {
				parent[upstream] = current
				queue = append(queue, upstream)
			}
		}
	}
	return ""
}
