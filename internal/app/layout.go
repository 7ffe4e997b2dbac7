package app

import "encoding/json"

// Keys of the instance tags that let `homelabops status` and the monitor evaluate an App without its Terraform configuration. These tags are not part
// of the hashes that trigger a rollout.
const (
	KeyLayout = TagPrefix + "layout" // a Layout as JSON, on the instances of an App that has or had several replicas
	KeyCheck  = TagPrefix + "check"  // the health check of an instance that can't run the check itself; see redundancy.Check
)

// KeyControlPorts is set on the members of a cluster, and says who may reach their control ports; see package controlport.
const KeyControlPorts = TagPrefix + "control-ports"

// KeyAdoptedBy is set on the volume of a member if a later instance has taken it over. It holds the generation of that instance.
const KeyAdoptedBy = TagPrefix + "adopted-by"

// KeyRebuilds is set on an instance that replaces a broken cluster member whose volumes must be kept. It holds the name of the broken member.
// An instance has its own name there if its volumes must be kept although no instance replaces it.
const KeyRebuilds = TagPrefix + "rebuilds"

// AnyNode is a special entry in the tag KeyAvoidedNodes, which lists the nodes that were drained when an instance was created. It marks an instance that
// shares its node with another replica only because no other node was available.
const AnyNode = "*"

// Layout lists the replicas that an App should have, so that missing ones can be detected. Every instance stores a copy, so the information survives
// the loss of any node. Its JSON is stored on the server, and must stay compatible.
type Layout struct {
	// Revision increases with each change. An instance on an offline node keeps its old copy, so the copy with the highest revision is authoritative.
	Revision int      `json:"revision"`
	Replicas []string `json:"replicas"`
	// Outdated lists the replicas that the last apply should have changed, but had to skip.
	Outdated []string `json:"outdated,omitempty"`
	// IsCluster is set if the replicas are members of a cluster that replicates data, such as PostgreSQL or etcd.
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
