package connection

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
)

// UnknownDrained returns a warning if the provider argument drain_nodes names a node that the cluster doesn't have, or if the server is not a cluster.
// Every resource may call it, but only the first call checks.
func (c *Connection) UnknownDrained(ctx context.Context) (diags diag.Diagnostics) {
	if !c.Known() || len(c.Drained) == 0 || c.drainChecked.Swap(true) {
		return nil
	}
	nodes, err := fleet.Read(ctx, c.Reader.Incus)
	if err != nil {
		return nil // the resource's plan reports the failed request
	}

	const title = "Unknown node in drain_nodes"
	if nodes.Mode != fleet.Cluster {
		diags.AddWarning(title, "The server is no cluster, so drain_nodes has no effect. Remove it.")
		return diags
	}

	unknown := slices.DeleteFunc(slices.Clone(c.Drained), func(name string) bool { return slices.Contains(nodes.All(), name) })
	if len(unknown) > 0 {
		diags.AddWarning(title, fmt.Sprintf("The cluster has no node %s. Its nodes are %s. Correct the name, or remove it.",
			strings.Join(unknown, ", "), nodes.Names()))
	}
	return diags
}
