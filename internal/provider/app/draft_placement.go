package app

import (
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func (d *draft) readPlacement(m *model) {
	w := &d.Want
	w.OfflineNodes = plan.OfflineNodes(d.Text("offline_nodes", m.OfflineNodes))
	if w.OfflineNodes == "" {
		w.OfflineNodes = plan.SkipOffline
	}
	if w.Group != "" && w.Replicas.PerNode {
		d.Refuse(path.Root("cluster_group"), "Unexpected cluster_group",
			"cluster_group conflicts with replicas = \"per-node\". Remove cluster_group. To use the nodes of the group, set nodes from the data source homelabops_nodes with group = %q.", w.Group)
	}
}

// readMode reads deployment_mode from the configuration. newDraft can't do this: it also reads state, where deployment_mode may be a
// computed value that the user never set.
func (d *draft) readMode(written types.String) {
	d.Mode = fleet.Mode(d.Text("deployment_mode", written))
	if d.Mode != fleet.Standalone {
		return
	}
	at := path.Root("deployment_mode")
	switch {
	case d.Want.Replicas.PerNode:
		d.Refuse(at, "Unexpected deployment_mode", "deployment_mode = \"standalone\" conflicts with replicas = \"per-node\". Remove deployment_mode or set replicas to a number.")
	case d.Want.Group != "":
		d.Refuse(at, "Unexpected deployment_mode", "deployment_mode = \"standalone\" conflicts with cluster_group = %q. Remove one of the two.", d.Want.Group)
	}
}
