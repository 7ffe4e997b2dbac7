package inventory

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Layout returns the App's intended set of replicas and their placement, from the newest record on its active instances. Instances from an earlier
// release have no such record. Their layout is derived from the resource arguments saved on them, and has revision 0.
func (a App) Layout() app.Layout {
	var latest app.Layout
	for _, r := range a.Replicas {
		if r.Active == nil {
			continue
		}
		if own := app.LayoutOf(r.Active.Config); own.Revision > latest.Revision {
			latest = own
		}
	}

	if latest.Revision == 0 {
		return layoutFromArguments(a.Arguments())
	}
	return latest
}

// earlierClusterTypes are the App types whose replicas formed a cluster in the releases that did not write app.KeyLayout.
var earlierClusterTypes = []string{"etcd", "galera", "postgres", "k8s-control-plane"}

// layoutFromArguments derives a layout from the Terraform resource's arguments, which are saved on the instances as packed JSON for imports. It
// returns the zero value if they are unreadable.
func layoutFromArguments(arguments string) (l app.Layout) {
	var packed struct {
		Value struct {
			Type     string   `json:"type"`
			Replicas string   `json:"replicas"`
			Nodes    []string `json:"nodes"`
			Group    string   `json:"cluster_group"`
			Mode     string   `json:"deployment_mode"`
		} `json:"value"`
	}
	text, err := app.UnpackArguments(arguments)
	if err != nil || json.Unmarshal(text, &packed) != nil {
		return l
	}

	written := packed.Value
	// The keys of the replicas are either node names or ordinals.
	l = app.Layout{Replicas: written.Nodes, Group: written.Group, Pinned: len(written.Nodes) > 0 || written.Mode == "standalone"}
	l.IsCluster = slices.Contains(earlierClusterTypes, written.Type)
	count, _ := strconv.Atoi(written.Replicas) // 0 for "per-node"
	for n := range count {
		l.Replicas = append(l.Replicas, strconv.Itoa(n))
	}
	return l
}

// CrowdedNode returns the node that has more than half of an App's replicas, and at least two, or "" if there is none. If that node failed, a cluster
// would lose its quorum, or its primary together with the synchronous standby. counts holds the number of replicas on each node.
func CrowdedNode(counts map[string]int, replicas int) string {
	for node, count := range counts {
		if count > 1 && 2*count > replicas {
			return node
		}
	}
	return ""
}

// Fault describes a broken cluster member that an apply has to rebuild. It is stored in Terraform's private state, so its JSON names must not change.
type Fault struct {
	// KeepsVolumes is set if the member may have the only copy of some writes.
	KeepsVolumes bool `json:"keeps_volumes,omitempty"`
}
