package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// place chooses a node for every new instance that isn't pinned to a node. An existing replica stays on its node if possible. Other
// replicas go to the node with the fewest instances of the App.
func (r *run) place(ctx context.Context) error {
	if r.server.Mode != fleet.Cluster {
		return nil
	}
	nodes := r.server.candidates(r.want.Group)
	usable := func(node string) bool {
		return slices.ContainsFunc(nodes, func(n fleet.Node) bool { return n.Name == node && n.Online() })
	}
	taken := map[string]int{}
	for _, rep := range r.replicas {
		if rep.Current != nil && rep.Action != plan.Remove {
			taken[rep.Current.Node]++
		} else if rep.Candidate != nil {
			taken[rep.Candidate.Node]++
		}
	}
	for _, rep := range r.replicas {
		if !rep.creates() || rep.node != "" || rep.Candidate != nil {
			continue
		}
		if rep.Current != nil && usable(rep.Current.Node) {
			rep.node = rep.Current.Node
			continue
		}
		// A new instance must run on the node that has its data. Only a recreate update copies data to another node.
		if rep.Current == nil || r.plan.Class != app.ExclusiveHolder {
			data, err := r.dataNode(ctx, rep)
			if err != nil {
				return err
			}
			if data != "" && !usable(data) {
				return fmt.Errorf("the data of replica %q is in a local volume on node %s, which is offline or not in the App's cluster group. Bring the node back, or add it to the group", rep.Replica.Key, data)
			}
			rep.node = data
		}
		if rep.node == "" {
			rep.node = fleet.Spread(nodes, taken)
		}
		if rep.node == "" {
			return fmt.Errorf("no node for replica %q is online", rep.Replica.Key)
		}
		taken[rep.node]++
	}
	for _, rep := range r.replicas {
		if r.plan.Strategy == plan.Recreate && rep.Action == plan.Replace && len(rep.travellingVolumes()) > 0 {
			rep.todo = plan.RecreateLate()
		}
	}
	return nil
}

// travellingVolumes returns the devices of the old instance whose volumes the new instance attaches on another node. Pools such as Ceph RBD
// allow that only after the old instance has released them.
func (rep *replica) travellingVolumes() []string {
	var devices []string
	for device, mounted := range rep.Current.Mounts {
		if !mounted.Local && rep.node != rep.Current.Node {
			devices = append(devices, device)
		}
	}
	return devices
}

// dataNode returns the node that has the replica's local volumes; empty if there are none. It returns an error if several nodes have such
// volumes.
func (r *run) dataNode(ctx context.Context, rep *replica) (string, error) {
	volumes := r.volumesOf(rep.Task, "")
	data, err := volumes.Data(ctx)
	if err != nil {
		return "", err
	}
	found := ""
	for _, v := range volumes.Own() {
		for _, at := range data[v.Want.Name] {
			switch {
			case at.Pool != v.Pool || at.Node == "":
			case found != "" && found != at.Node:
				return "", fmt.Errorf("the volumes of replica %q are on several nodes (%s and %s), but must be on one. Delete outdated volumes, and move the others to one node", rep.Replica.Key, found, at.Node)
			default:
				found = at.Node
			}
		}
	}
	return found, nil
}
