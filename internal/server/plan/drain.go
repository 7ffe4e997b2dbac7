package plan

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// StaysOnDrained is the title of a warning.
const StaysOnDrained = "Stays on a drained node"

// leavers returns why each replica of an App has to leave its node: that is drained, or a node that it has avoided is back. It warns of those
// that can't. exclusive is from ClassOf.
func (r Request) leavers(seen inventory.App, class app.Class, exclusive []string) (reasons map[string]string, staying app.Warnings) {
	counts := r.replicasOnOpenNodes(seen)
	reasons = map[string]string{}
	for _, replica := range r.ReplicaList() {
		now := seen.Replicas[replica.Key]
		if now == nil || now.Active == nil || len(seen.Nodes) == 0 {
			continue
		}
		i := now.Active

		why := r.whyStays(replica, now, class, exclusive)
		if why == "" && len(counts) == 0 {
			why = "no other node is left for it"
		}
		switch isDrained := slices.Contains(r.Drained, i.Node); {
		case isDrained && why != "":
			staying = append(staying, app.Warningf(StaysOnDrained, "%s stays on node %s, because %s.", i.Name, i.Node, why))
		case isDrained && now.Offline != "" && seen.Nodes[i.Node] == app.NodeOnline: // another node holds it up
		case isDrained:
			reasons[replica.Key] = "node " + i.Node + " is drained"
		case why == "" && class != app.ExclusiveHolder && now.Offline == "":
			if back := returnsTo(i, counts); back != "" {
				reasons[replica.Key] = "node " + back + " is no longer drained"
				counts[back]++
				counts[i.Node]--
			}
		}
	}
	return reasons, staying
}

// replicasOnOpenNodes returns the number of replicas on each node that can get new ones.
func (r Request) replicasOnOpenNodes(seen inventory.App) map[string]int {
	counts := map[string]int{}
	for node, status := range seen.Nodes {
		if status == app.NodeOnline && !slices.Contains(r.Drained, node) && r.Allows(seen, "", node) {
			counts[node] = 0
		}
	}
	for _, replica := range seen.Replicas {
		if replica.Active == nil {
			continue
		}
		if _, isOpen := counts[replica.Active.Node]; isOpen {
			counts[replica.Active.Node]++
		}
	}
	return counts
}

// returnsTo returns a node that an instance has avoided, and on which it would make the spread more even; empty for none.
func returnsTo(i *inventory.Instance, counts map[string]int) string {
	for _, node := range i.Avoids {
		if count, isOpen := counts[node]; isOpen && count+1 < counts[i.Node] {
			return node
		}
	}
	return ""
}

// whyStays says why a replica can't get a new instance on another node; empty if it can.
func (r Request) whyStays(replica app.Replica, now *inventory.Replica, class app.Class, exclusive []string) string {
	hasLocalVolume := slices.ContainsFunc(r.App.Volumes, func(v renderer.Volume) bool {
		return (v.Shared || v.Existing != "") && now.Active.Mounts[v.Name].Local
	})
	usesHost := slices.ContainsFunc(slices.Collect(maps.Values(r.App.Devices)), app.OfItsHost)
	isDisposable := class == app.Stateless && len(r.App.Volumes) == 0

	switch {
	case replica.Node != "":
		return "the configuration pins it there"
	case r.FixedName:
		return "a new instance would lose its root disk. To move it with that disk, run `incus move`"
	case usesHost:
		return "it uses a folder or a device of that node"
	case hasLocalVolume:
		return "it uses a shared or existing volume of that node"
	case len(exclusive) > 0 && !r.Rollout.AllowDowntime:
		return "a move would stop it. To allow that, set rollout.allow_downtime = true"
	case now.Offline != "" && !isDisposable:
		return now.Offline + ", and its replacement needs it"
	}
	return ""
}
