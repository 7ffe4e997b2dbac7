package preflight

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// bridgeProblems returns a problem for each upstream that is a service of a stack, and that a replica may not reach because it runs on another node.
// Each node has its own copy of a stack's bridge, and the copies are not connected unless the bridge spans the nodes.
func (c PlannedChange) bridgeProblems(ctx context.Context) ([]inventory.Problem, error) {
	if c.Site.Mode != fleet.Cluster || c.Want.App.IsService() {
		return nil, nil
	}

	var all []inventory.Problem
	upstreamNames := c.Want.App.Named()
	for _, name := range upstreamNames {
		instances := c.Seen.Project.OfApp(name)
		serviceIndex := slices.IndexFunc(instances, func(i incus.Instance) bool { return i.Config[app.KeyStack] != "" })
		if serviceIndex < 0 || !c.mayRunElsewhere(instances[serviceIndex].Location) {
			continue
		}

		bridge, err := c.Incus.GetNetwork(ctx, inventory.ManagedNetwork(instances[serviceIndex].ExpandedDevices))
		if err != nil {
			return nil, err
		}
		if bridge.Type == "bridge" && !network.SpansNodes(*bridge) {
			all = append(all, inventory.Problem{Err: fmt.Errorf("%w: upstream %s is on the bridge of its stack, which only instances on node %s reach. "+
				"Set cluster_group to a group with only that node, remove node from the stack, or use a port that it publishes",
				inventory.ErrRefused, name, instances[serviceIndex].Location)})
		}
	}
	return all, nil
}

// mayRunElsewhere reports whether a replica of the App may run on a node other than the given one after the apply.
func (c PlannedChange) mayRunElsewhere(node string) bool {
	hasOtherNodes := slices.ContainsFunc(c.Site.AllowedNodes(c.Want.Group), func(n fleet.Node) bool { return n.Name != node })
	return slices.ContainsFunc(c.Plan.Tasks, func(t plan.Task) bool {
		expected := c.expectedNode(c.refreshed(t))
		mayGetOtherNode := expected != node && (expected != "" || hasOtherNodes) // expected is empty if the node isn't chosen yet
		return t.Action != plan.Remove && mayGetOtherNode
	})
}
