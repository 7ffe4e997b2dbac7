package app

import "encoding/json"

// Keys of the tags with which `homelabops status` and the monitor judge an App without its configuration. They are in no hash.
const (
	KeyLayout = TagPrefix + "layout" // a Layout as JSON, on the instances of an App that has or had several replicas
	KeyCheck  = TagPrefix + "check"  // for an instance that can't check itself: its health check; see redundancy.Check
)

// KeyRebuilds is on the successor of a broken member whose volumes must be kept. It has the name of that member.
const KeyRebuilds = TagPrefix + "rebuilds"

// AnyNode in KeyAvoids marks an instance that shares a node with another replica only because no other node was available.
const AnyNode = "*"

// Layout says which replicas an App should have. Each instance has a copy, so that it survives the loss of any node. Its JSON names are part
// of Format.
type Layout struct {
	// Revision grows with each change. The copy with the highest one is right, because an instance on an offline node keeps its old copy.
	Revision int      `json:"revision"`
	Replicas []string `json:"replicas"`
	// Outdated has the replicas that the last apply would have changed, but had to skip.
	Outdated []string `json:"outdated,omitempty"`
	// IsCluster is set if the replicas are members of a cluster that replicates data; see Class.Peers.
	IsCluster bool   `json:"cluster,omitempty"`
	Group     string `json:"group,omitempty"`  // the cluster group in which the replicas run; empty for all nodes
	Pinned    bool   `json:"pinned,omitempty"` // the configuration names the node of each replica
}

// LayoutOf returns the Layout in an instance's configuration, or the zero value.
func LayoutOf(config map[string]string) Layout {
	var l Layout
	if json.Unmarshal([]byte(config[KeyLayout]), &l) != nil {
		return Layout{}
	}
	return l
}

// Text returns the value of KeyLayout.
func (l Layout) Text() string {
	text, _ := json.Marshal(l) // can't fail for strings and numbers
	return string(text)
}
