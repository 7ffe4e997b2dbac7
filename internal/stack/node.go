package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// checkNode returns an error unless the argument node says where the stack and its data are. Call it on a cluster.
func (w *Work) checkNode(ctx context.Context) error {
	nodes, err := fleet.Read(ctx, w.engine.Incus)
	if err != nil {
		return err
	}
	node, elsewhere := w.Node, ""
	var used []string
	for _, s := range w.now.Sorted() {
		for _, i := range s.Seen.Instances() {
			used = append(used, i.Node)
		}
	}
	what := "the stack"
	if len(used) > 0 && !slices.Contains(used, node) {
		elsewhere = used[0]
	}
	for _, name := range slices.Sorted(maps.Keys(w.volumes)) {
		if at := w.volumes[name].Node; at != "" && at != node {
			what, elsewhere = "volume "+name, at
		}
	}
	switch _, exists := nodes.Node(node); {
	case elsewhere != "":
		return fmt.Errorf("%w: %s is on node %s. Set node = %[3]q. To move a stack, destroy it, move its volumes with `incus storage volume move`, "+
			"and apply with the new node", inventory.ErrRefused, what, elsewhere)
	case !exists:
		return fmt.Errorf("%w: the server is a cluster. Set node to the node that runs the stack, one of %s", inventory.ErrRefused, nodes.Names())
	}
	return nil
}
