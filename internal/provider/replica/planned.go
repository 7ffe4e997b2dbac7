package replica

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// NodeFacts holds plan-time facts about where new instances will run.
type NodeFacts struct {
	Usable  []string // the nodes on which a replica stays if it is replaced
	OneNode bool     // the server is standalone
	Pinned  bool     // each new instance has a fixed node, which may be offline during the apply
}

// Planned returns the replicas that a plan expects after the apply. Attributes of new instances are unknown if the plan can't determine
// them.
func Planned(prior map[string]Model, p plan.Plan, at NodeFacts) map[string]Model {
	all := map[string]Model{}
	for _, task := range p.Tasks {
		key := task.Replica.Key
		one, had := prior[key]
		if !had && task.Current != nil {
			one, had = of(task.Current), true
		}
		switch task.Action {
		case plan.Remove:
			continue
		case plan.Skip:
			if !had {
				one = Model{Node: outcome.Text(task.Replica.Node), Status: types.StringValue(Missing)}
			}
			all[key] = one
			continue
		case plan.Create, plan.Replace:
			node := plannedNode(one, had, prior, task, at)
			one = Model{
				Instance: types.StringValue(task.Instance), Node: node, Generation: types.Int64Value(int64(task.Generation)),
				Version: plannedVersion(p), IPv4: types.StringUnknown(), IPv6: types.StringUnknown(),
			}
			if task.Action == plan.Create && at.Pinned && !at.OneNode {
				// The status is unknown, because the apply skips the replica if its node is offline.
				one.Status = types.StringUnknown()
				all[key] = one
				continue
			}
		case plan.Update:
			one.Version = writtenVersion(one, task, p.To)
		case plan.Start:
			one.Instance, one.Version = types.StringValue(task.Instance), writtenVersion(one, task, p.To)
			one.IPv4, one.IPv6 = types.StringUnknown(), types.StringUnknown()
		}
		one.Status = types.StringValue(Running)
		all[key] = one
	}
	return all
}

// plannedVersion returns the version of a new instance. Without a configured version the result is unknown, because the apply may find
// a version in the image.
func plannedVersion(p plan.Plan) types.String {
	if p.To == "" || p.ReadsVersion {
		return types.StringUnknown()
	}
	return types.StringValue(p.To)
}

// writtenVersion returns the version of an existing instance after an update in place: the configured version, or else the current
// version.
func writtenVersion(one Model, task plan.Task, to string) types.String {
	if to == "" || (task.Current != nil && task.Current.Tags.OwnVersion) {
		return one.Version
	}
	return types.StringValue(to)
}

// plannedNode returns the node of a new instance. It is unknown if Incus will choose the node.
func plannedNode(one Model, had bool, prior map[string]Model, task plan.Task, at NodeFacts) types.String {
	switch {
	case task.Replica.Node != "":
		return types.StringValue(task.Replica.Node)
	case task.Candidate != nil && task.Candidate.Node != "":
		return types.StringValue(task.Candidate.Node)
	case task.Current != nil && !task.Leaves && slices.Contains(at.Usable, task.Current.Node):
		return types.StringValue(task.Current.Node)
	case !at.OneNode:
		return types.StringUnknown()
	case had && !one.Node.IsNull():
		return one.Node
	}
	for _, other := range prior {
		if !other.Node.IsNull() && !other.Node.IsUnknown() {
			return other.Node
		}
	}
	return types.StringUnknown()
}
