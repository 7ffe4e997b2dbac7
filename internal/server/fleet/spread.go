package fleet

import (
	"cmp"
	"slices"
)

// Spread returns the online node with the fewest replicas of the App, or "" if no node is online. Ties are decided alphabetically.
// taken maps each node to its number of replicas.
func Spread(nodes []Node, taken map[string]int) string {
	var online []string
	for _, n := range nodes {
		if n.Online() {
			online = append(online, n.Name)
		}
	}
	if len(online) == 0 {
		return ""
	}
	return slices.MinFunc(online, func(a, b string) int {
		return cmp.Or(cmp.Compare(taken[a], taken[b]), cmp.Compare(a, b))
	})
}
