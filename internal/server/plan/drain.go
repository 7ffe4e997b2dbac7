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

// removeNodeAdvice is for a replica that can't be replaced while its node is offline.
const removeNodeAdvice = "If the node is lost for good, run `incus cluster remove --force` with its name, and apply"

// leavers returns why each replica of an App has to leave its node: that is drained, a better node has become available, or the node has most
// members of a cluster. It warns of those that can't leave a drained node. exclusive is from ClassOf.
func (r Request) leavers(seen inventory.App, class app.Class, exclusive []string) (reasons map[string]string, staying app.Warnings) {
	counts := r.replicasOnOpenNodes(seen)
	reasons = map[string]string{}
	var movable []*inventory.Instance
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
			movable = append(movable, i)
		}
	}

	waitsForNode := class.Peers() && slices.ContainsFunc(seen.Keys(), func(key string) bool { return seen.Replicas[key].Offline != "" })
	if !waitsForNode { // a cluster accepts a new member only while it has all others
		maps.Copy(reasons, spread(movable, counts, class.Peers(), len(r.ReplicaList())))
	}
	return reasons, staying
}

// spread returns why some of the movable instances go to an emptier node, by replica. An instance that the user may have placed on purpose
// stays, unless its node has most members of a cluster.
func spread(movable []*inventory.Instance, counts map[string]int, isCluster bool, replicas int) map[string]string {
	reasons := map[string]string{}
	move := func(i *inventory.Instance, to, why string) {
		reasons[i.Tags.Replica] = why
		counts[to]++
		counts[i.Node]--
	}

	for _, i := range movable {
		if back := emptierNode(i, counts, i.Avoids); back != "" {
			move(i, back, "node "+back+" is no longer drained")
		}
	}
	for _, i := range movable {
		to := emptierNode(i, counts, slices.Sorted(maps.Keys(counts)))
		switch {
		case to == "" || reasons[i.Tags.Replica] != "":
		case isCluster && inventory.Crowded(counts, replicas) == i.Node:
			move(i, to, "node "+i.Node+" has most of its members")
		case slices.Contains(i.Avoids, app.AnyNode):
			move(i, to, "node "+to+" has room for a replica")
		}
	}
	return reasons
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

// emptierNode returns the first of some nodes on which an instance would make the spread more even; empty for none.
func emptierNode(i *inventory.Instance, counts map[string]int, nodes []string) string {
	for _, node := range nodes {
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
	usesHost := slices.ContainsFunc(slices.Collect(maps.Values(r.App.Devices)), app.IsHostPath)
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
		return now.Offline + ", and its replacement needs it. " + removeNodeAdvice
	}
	return ""
}
