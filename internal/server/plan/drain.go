package plan

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file decides which replicas move to another Incus node: away from a node that the user has marked as drained, or to an emptier node to even
// out the distribution. A replica moves by getting a new instance on the other node.
//
// Replica.Offline is a text that says which node of the replica's instances is unavailable, or "" if all are available.

// StaysOnDrained is the title of the warning about a replica that can't leave a drained node.
const StaysOnDrained = "Stays on a drained node"

// removeNodeAdvice tells the user what to do if a replica can't be replaced because its node is offline.
const removeNodeAdvice = "If the node is lost for good, run `incus cluster remove --force` with its name, and apply"

// replicasToMove returns the reason for each replica that must leave its node, keyed by replica key. It also returns a warning for each replica that
// can't leave a drained node. exclusive lists the volumes and devices that only one instance can use at a time.
func (r Request) replicasToMove(observed inventory.App, class app.Class, exclusive []string) (reasons map[string]string, staying app.Warnings) {
	counts := r.replicasOnEligibleNodes(observed)
	reasons = map[string]string{}
	var movable []*inventory.Instance
	for _, replica := range r.ReplicaList() {
		current := observed.Replicas[replica.Key]
		if current == nil || current.Active == nil || len(observed.Nodes) == 0 { // observed.Nodes is empty on a standalone server
			continue
		}
		instance := current.Active

		why := r.whyCannotMove(replica, current, class, exclusive)
		if why == "" && len(counts) == 0 {
			why = "no other node is left for it"
		}
		switch isDrained := slices.Contains(r.Drained, instance.Node); {
		case isDrained && why != "":
			staying = append(staying, app.Warningf(StaysOnDrained, "%s stays on node %s, because %s.", instance.Name, instance.Node, why))
		case isDrained && current.Offline != "" && observed.Nodes[instance.Node] == app.NodeOnline:
			// The active instance's node is online, but another instance of the replica is on an offline node. The move has to wait for that node.
		case isDrained:
			reasons[replica.Key] = "node " + instance.Node + " is drained"
		case why == "" && class != app.ExclusiveHolder && current.Offline == "":
			// An ExclusiveHolder is not rebalanced: its old and new instances can't overlap, so a move would stop it.
			movable = append(movable, instance)
		}
	}

	isCluster := class.Peers() // the replicas replicate data among themselves, as in PostgreSQL or etcd
	waitsForNode := isCluster && slices.ContainsFunc(observed.Keys(), func(key string) bool { return observed.Replicas[key].Offline != "" })
	if !waitsForNode { // a cluster accepts a new member only while all other members are available
		maps.Copy(reasons, rebalance(movable, counts, isCluster, len(r.ReplicaList())))
	}
	return reasons, staying
}

// rebalance chooses instances to move to an emptier node, and returns the reasons keyed by replica. It updates counts, the number of replicas on each
// node. The user may have placed an instance on purpose, so an instance moves only in these cases:
//   - The emptier node was drained when the instance was created.
//   - The App is a cluster, and most of its members are on the instance's node.
//   - The instance shares its node with another replica only because no other node was available.
func rebalance(movable []*inventory.Instance, counts map[string]int, isCluster bool, replicas int) map[string]string {
	reasons := map[string]string{}
	move := func(i *inventory.Instance, to, why string) {
		reasons[i.Tags.Replica] = why
		counts[to]++
		counts[i.Node]--
	}

	for _, i := range movable {
		drainedAtCreation := i.Avoids // node names; the list may also have the special entry app.AnyNode, which is used below
		if back := emptierNode(i, counts, drainedAtCreation); back != "" {
			move(i, back, "node "+back+" is no longer drained")
		}
	}
	for _, i := range movable {
		to := emptierNode(i, counts, slices.Sorted(maps.Keys(counts)))
		switch {
		case to == "" || reasons[i.Tags.Replica] != "": // no node is emptier, or the instance already moves
		case isCluster && inventory.CrowdedNode(counts, replicas) == i.Node:
			move(i, to, "node "+i.Node+" has most of its members")
		case slices.Contains(i.Avoids, app.AnyNode): // this entry marks an instance for which no empty node was available
			move(i, to, "node "+to+" has room for a replica")
		}
	}
	return reasons
}

// replicasOnEligibleNodes returns the number of replicas on each node that can take new ones: online, not drained, and allowed for the App.
func (r Request) replicasOnEligibleNodes(observed inventory.App) map[string]int {
	const notPinned = ""
	counts := map[string]int{}
	for node, status := range observed.Nodes {
		if status == app.NodeOnline && !slices.Contains(r.Drained, node) && r.Allows(observed, notPinned, node) {
			counts[node] = 0
		}
	}
	for _, replica := range observed.Replicas {
		if replica.Active == nil {
			continue
		}
		if _, isEligible := counts[replica.Active.Node]; isEligible {
			counts[replica.Active.Node]++
		}
	}
	return counts
}

// emptierNode returns the first of nodes to which moving the instance would make the distribution more even, or "" if there is none.
func emptierNode(i *inventory.Instance, counts map[string]int, nodes []string) string {
	for _, node := range nodes {
		if count, isEligible := counts[node]; isEligible && count+1 < counts[i.Node] {
			return node
		}
	}
	return ""
}

// whyCannotMove returns the reason why a replica can't move to another node, or "" if it can.
func (r Request) whyCannotMove(replica app.Replica, current *inventory.Replica, class app.Class, exclusive []string) string {
	hasLocalVolume := slices.ContainsFunc(r.App.Volumes, func(v renderer.Volume) bool {
		return (v.Shared || v.Existing != "") && current.Active.Mounts[v.Name].Local
	})
	usesHost := slices.ContainsFunc(slices.Collect(maps.Values(r.App.Devices)), app.IsHostPath)
	isDisposable := class == app.Stateless && len(r.App.Volumes) == 0

	switch {
	case replica.Node != "":
		return "the configuration pins it there"
	case r.FixedName: // a homelabops_instance
		return "a new instance would lose its root disk. To move it with that disk, run `incus move`"
	case usesHost:
		return "it uses a folder or a device of that node"
	case hasLocalVolume:
		return "it uses a shared or existing volume of that node"
	case len(exclusive) > 0 && !r.Rollout.AllowDowntime:
		return "a move would stop it. To allow that, set rollout.allow_downtime = true"
	case current.Offline != "" && !isDisposable:
		return current.Offline + ", and its replacement needs it. " + removeNodeAdvice
	}
	return ""
}
