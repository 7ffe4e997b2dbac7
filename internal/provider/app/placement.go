package app

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Place implements workload.Kind.
func (r *Resource) Place(ctx context.Context, d *workload.Draft) diag.Diagnostics {
	return append(r.place(ctx, d, false), r.describeUpstreams(ctx, d)...)
}

// place checks that the server supports the deployment_mode. "cluster" requires a cluster. "standalone" on a cluster pins new
// instances to the manager node, which must exist, and must be online if the plan creates instances.
func (r *Resource) place(ctx context.Context, d *workload.Draft, creates bool) diag.Diagnostics {
	if d.Mode == "" {
		return nil
	}
	refuse := func(format string, args ...any) diag.Diagnostics {
		return diag.Diagnostics{outcome.RefusalAt("deployment_mode", "App %q: %s", d.Want.App.Name, fmt.Sprintf(format, args...))}
	}
	f, err := fleet.Read(ctx, r.Connection.Client)
	switch {
	case err != nil:
		return diag.Diagnostics{r.Connection.Diagnose(ctx, "list the nodes", err)}
	case d.Mode == fleet.Cluster && f.Mode == fleet.Standalone:
		return refuse("deployment_mode is \"cluster\", but the server is standalone. Remove deployment_mode to use the mode of the server.")
	case d.Mode == fleet.Cluster || f.Mode == fleet.Standalone:
		return nil
	}
	manager, err := f.Manager(r.Connection.ManagerGroup)
	switch {
	case err != nil:
		return refuse("deployment_mode = \"standalone\" requires a manager node. %s", sentence.Of(err))
	case creates && !manager.Online():
		return refuse("deployment_mode = \"standalone\" creates instances only on the manager node %s, which is %s. Bring the node back, or set deployment_mode = \"cluster\".", manager.Name, manager.Status)
	}
	d.Want.Node = manager.Name
	return nil
}

// checkGroup returns an error if the plan creates instances and no node of the cluster group is online. After a change of cluster_group, it
// warns about existing instances on nodes outside the group.
func (r *Resource) checkGroup(ctx context.Context, p *workload.Planning) diag.Diagnostics {
	var diags diag.Diagnostics
	w := p.Draft.Want
	if w.Group == "" || p.Plan == nil {
		return nil
	}
	f, err := fleet.Read(ctx, r.Connection.Client)
	if err != nil {
		return append(diags, r.Connection.Diagnose(ctx, "list the nodes", err))
	}
	group := f.Group(w.Group)
	if p.CreatesInstance() && len(group) > 0 && !slices.ContainsFunc(group, fleet.Node.Online) {
		diags.Append(outcome.RefusalAt("cluster_group",
			"App %q: no node of cluster group %q is online. Bring one back or change cluster_group.", w.App.Name, w.Group))
	}
	if p.IsNew() || p.PriorDraft.Want.Group == w.Group || len(group) == 0 {
		return diags
	}
	diags.Append(warnNotMoved(p, "cluster_group", fmt.Sprintf("a node of cluster group %q", w.Group), func(node string) bool {
		return slices.ContainsFunc(group, func(n fleet.Node) bool { return n.Name == node })
	})...)
	return diags
}

// warnNotOnManager warns about replicas that stay on other nodes after a change to deployment_mode = "standalone".
func warnNotOnManager(p *workload.Planning) diag.Diagnostics {
	manager := p.Draft.Want.Node
	if p.IsNew() || p.Plan == nil || manager == "" || p.State.(*model).DeploymentMode.ValueString() == string(fleet.Standalone) {
		return nil
	}
	return warnNotMoved(p, "deployment_mode", fmt.Sprintf("the manager node %s", manager), func(node string) bool { return node == manager })
}

// warnNotMoved warns about replicas that will stay on nodes that the given argument no longer allows.
func warnNotMoved(p *workload.Planning, argument, where string, allowed func(node string) bool) diag.Diagnostics {
	var stay []string
	for _, m := range p.Plan.Tasks {
		if m.Current != nil && !allowed(m.Current.Node) && m.Action != plan.Replace && m.Action != plan.Remove {
			stay = append(stay, fmt.Sprintf("%s on %s", m.Current.Name, m.Current.Node))
		}
	}
	if len(stay) == 0 {
		return nil
	}
	return diag.Diagnostics{diag.NewAttributeWarningDiagnostic(path.Root(argument), "Replicas are not moved", fmt.Sprintf("App %q: changing %s does not move existing instances (%s). They move to %s when they are replaced.",
		p.Draft.Want.App.Name, argument, strings.Join(stay, ", "), where))}
}

// checkUnknownKeys refuses the keys in d.unknownKeys, except for names of offline nodes. An offline node keeps its replica, even if the
// "nodes" argument lists only online nodes.
func (r *Resource) checkUnknownKeys(ctx context.Context, d *draft) {
	if len(d.unknownKeys) == 0 || !r.Connection.Known() {
		return
	}
	f, err := fleet.Read(ctx, r.Connection.Client)
	if err != nil {
		return // the plan or the apply reads the nodes again and reports the error
	}
	for _, s := range d.unknownKeys {
		if node, there := f.Node(s.key); !there || node.Online() {
			d.refuseKey(s.argument, s.key)
		}
	}
}

// claim records the nodes of a per-node App. It returns an error if another App of the same type in this configuration uses one of these nodes.
func (r *Resource) claim(d *workload.Draft) diag.Diagnostics {
	if !r.Connection.Known() || !d.Known("name", "type", "replicas", "nodes") {
		return nil
	}
	if !d.Want.Replicas.PerNode {
		r.Connection.Claims.Leave(d.Want.App.Name)
		return nil
	}
	if rival, node := r.Connection.Claims.Take(d.Want.App.Name, d.Want.App.Type, d.Want.Nodes); rival != "" {
		return nodeConflict(d, rival, node, "Both Apps are in this configuration. Remove the node from one of them.")
	}
	return nil
}

func nodeConflict(d *workload.Draft, rival, node, more string) diag.Diagnostics {
	a := d.Want.App
	return diag.Diagnostics{outcome.RefusalAt("nodes",
		"App %q: node %q is also used by App %q, which has the same type (%s). "+
			"Two Apps of the same type can't share a node if both have replicas = \"per-node\". %s", a.Name, node, rival, a.Type, more)}
}

const (
	claimTimeout  = 3 * time.Second
	claimInterval = 100 * time.Millisecond
)

// checkNodeConflicts returns an error if another per-node App of the same type already runs on one of this App's nodes. If the other App
// is also in this configuration, only its planned nodes count, because the same apply may free the node (see connection.Claims).
func (r *Resource) checkNodeConflicts(ctx context.Context, d *workload.Draft) diag.Diagnostics {
	w := d.Want
	if !w.Replicas.PerNode || !d.Known("name", "type", "nodes") {
		return nil
	}
	project, err := inventory.ReadProject(ctx, r.Connection.Client, inventory.NoStates)
	if err != nil {
		return diag.Diagnostics{r.Connection.Diagnose(ctx, fmt.Sprintf("list other Apps of type %s", w.App.Type), err)}
	}
	rivals := map[string]string{} // maps each conflicting App to a node that it shares with this App
	for _, i := range project.Instances {
		tags, ours, err := domain.ParseTags(i.Config)
		if ours && err == nil && tags.Type == w.App.Type && tags.App != w.App.Name && slices.Contains(w.Nodes, tags.Replica) {
			rivals[tags.App] = tags.Replica
		}
	}
	for _, rival := range slices.Sorted(maps.Keys(rivals)) {
		if !r.waitForClaim(ctx, rival) {
			return nodeConflict(d, rival, rivals[rival], "Remove the node from this App, or first remove it from the other App in a separate apply.")
		}
	}
	return r.claim(d) // check again: the other Apps may have recorded their nodes in the meantime
}

// waitForClaim reports whether this configuration manages an App. Terraform may not have started to plan that App yet, so waitForClaim
// waits up to claimTimeout before it returns false.
func (r *Resource) waitForClaim(ctx context.Context, app string) bool {
	for waited := time.Duration(0); !r.Connection.Claims.Includes(app); waited += claimInterval {
		if waited >= claimTimeout || r.Connection.Engine.Clock.Sleep(ctx, claimInterval) != nil {
			return false
		}
	}
	return true
}
