package inventory

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Layout returns the latest Layout on the App's active instances. If an earlier release has deployed them, it comes from their arguments, and
// has the revision 0.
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
		return layoutIn(a.Arguments())
	}
	return latest
}

// earlierClusterTypes are the App types whose replicas formed a cluster in the releases without app.KeyLayout.
var earlierClusterTypes = []string{"etcd", "galera", "postgres", "k8s-control-plane"}

func layoutIn(arguments string) (l app.Layout) {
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
	l = app.Layout{Replicas: written.Nodes, Group: written.Group, Pinned: len(written.Nodes) > 0 || written.Mode == "standalone"}
	l.IsCluster = slices.Contains(earlierClusterTypes, written.Type)
	count, _ := strconv.Atoi(written.Replicas) // 0 for "per-node"
	for n := range count {
		l.Replicas = append(l.Replicas, strconv.Itoa(n))
	}
	return l
}

// Crowded returns the node that has more than half of the App's replicas, if there is one. With that node, a cluster would lose its quorum, or
// its primary together with the synchronous standby. counts has the number of replicas on each node.
func Crowded(counts map[string]int, replicas int) string {
	for node, count := range counts {
		if count > 1 && 2*count > replicas {
			return node
		}
	}
	return ""
}

// Fault describes a member that an apply has to rebuild. Private state has it, so its JSON names never change.
type Fault struct {
	// KeepsVolumes is set if the member may have the only copy of some writes.
	KeepsVolumes bool `json:"keeps_volumes,omitempty"`
}
