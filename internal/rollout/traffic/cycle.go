package traffic

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// cycleProblems refuses a new upstream that closes a cycle. A cycle through upstreams that the App already has is only a notice, so that
// its Apps can still be changed and destroyed.
//
// Other Apps count with their present and their planned upstreams, because Terraform may apply them in any order.
func (d dependencies) cycleProblems(a renderer.App, planned map[string][]string) []inventory.Problem {
	present := func(name string) []string { return slices.Sorted(maps.Values(d.apps[name].uses)) }
	had := present(a.Name)
	added := slices.DeleteFunc(a.Named(), func(name string) bool { return slices.Contains(had, name) })
	if cycle := findCycle(a.Name, added, func(name string) []string { return append(present(name), planned[name]...) }); cycle != "" {
		return []inventory.Problem{{Err: fmt.Errorf("%w: its upstreams form a cycle: %s. Remove one of these upstreams. "+
			"If the same apply already removes one, apply that change first", inventory.ErrRefused, cycle)}}
	}
	if cycle := findCycle(a.Name, a.Named(), present); cycle != "" {
		return []inventory.Problem{{
			WarningTitle: "Upstreams form a cycle",
			Err:          fmt.Errorf("each of these Apps waits for the next: %s. Remove one of these upstreams", cycle),
		}}
	}
	return nil
}

// findCycle returns the shortest way from an App through one of the given upstreams back to itself, such as "a → b → a"; empty if there
// is none.
func findCycle(name string, upstreams []string, uses func(name string) []string) string {
	from := map[string]string{}
	next := slices.Clone(upstreams)
	for _, other := range next {
		from[other] = name
	}
	for ; len(next) > 0; next = next[1:] {
		at := next[0]
		if at == name {
			path := []string{name}
			for step := from[name]; step != name; step = from[step] {
				path = append(path, step)
			}
			slices.Reverse(path)
			return name + " → " + strings.Join(path, " → ")
		}
		for _, upstream := range uses(at) {
			if _, been := from[upstream]; !been {
				from[upstream] = at
				next = append(next, upstream)
			}
		}
	}
	return ""
}
