package fleet

import (
	"fmt"
	"strings"
)

// DefaultManagerGroup is the default name of the cluster group that contains the manager node.
const DefaultManagerGroup = "manager"

// Manager returns the node that runs Apps with deployment_mode = "standalone". A standalone server is its own manager. In a cluster,
// the manager is the sole node of the given group, and Manager returns an error unless the group has exactly one node.
func (f Fleet) Manager(group string) (Node, error) {
	if f.Mode == Standalone {
		return f.Nodes[0], nil
	}
	switch nodes := f.Group(group); len(nodes) {
	case 0:
		return Node{}, fmt.Errorf("the manager group %q has no members. Add one node with `incus cluster group add <node> %s`. If the group does not exist, first create it with `incus cluster group create %s`. To use another group, set manager_group in the provider configuration", group, group, group)
	case 1:
		return nodes[0], nil
	default:
		var names []string
		for _, n := range nodes {
			names = append(names, n.Name)
		}
		return Node{}, fmt.Errorf("the manager group %q has %d members (%s): keep only one", group, len(nodes), strings.Join(names, ", "))
	}
}
