package app

import (
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// draft is the desired state, as read from a configuration. Arguments with unknown values are left out.
type draft struct {
	workload.Draft
	unknownKeys []unknownKey
	projects    map[string]string // upstream name to project, for upstreams written as "<project>/<name>"
}

// DraftOfConfig implements workload.Kind.
func (r *Resource) DraftOfConfig(ctx context.Context, config workload.Model) *workload.Draft {
	d := r.newDraft(ctx, config.(*model))
	d.readSecretValues(config.(*model))
	d.readMode(config.(*model).DeploymentMode)
	d.checkWriters()
	r.CheckImageRemote(&d.Draft)
	r.checkProjects(d)
	r.checkUnknownKeys(ctx, d)
	return r.AddSpellings(&d.Draft)
}

// DraftOfState implements workload.Kind.
func (r *Resource) DraftOfState(ctx context.Context, state workload.Model) *workload.Draft {
	return r.AddSpellings(&r.newDraft(ctx, state.(*model)).Draft)
}

// newDraft reads and checks the arguments. It uses neither the server nor computed attributes, so the same configuration always gives the same
// draft.
func (r *Resource) newDraft(ctx context.Context, m *model) *draft {
	d := &draft{}
	d.Want.App.Type = d.Text("type", m.Type)
	d.Read(ctx, &m.Common, nil)
	d.Want.App.StableName = d.Bool("stable_name", m.StableName, false)
	d.readReplicas(m)
	d.readPlacement(m)
	d.readSecrets(m)
	d.checkVolumes()
	d.readEndpoint(ctx, m)
	d.readUpstreams(ctx, m)
	r.readType(d, m)
	d.choosePages()
	return d
}

// choosePages turns the page check on, unless the App type or the user has a better one.
func (d *draft) choosePages() {
	if d.Renderer == nil || !d.Renderer.Type().AsksPages || d.Want.App.Health != nil {
		return
	}

	d.Want.Page.Mode = page.Automatic
	if kind, knowsPorts := d.Renderer.(renderer.Ports); knowsPorts {
		d.Want.Page.Ports = kind.Ports(d.Want.App)
	}
}

func (d *draft) readReplicas(m *model) {
	w := &d.Want
	text := d.Text("replicas", m.Count)
	if m.Nodes.IsUnknown() {
		d.MarkUnknown("nodes")
	}
	w.Nodes = d.Elements("nodes", m.Nodes.Elements())
	slices.Sort(w.Nodes)
	if !d.Known("replicas") || m.Count.IsNull() {
		return
	}
	replicas, err := domain.ParseReplicas(text)
	if err != nil {
		d.Refuse(path.Root("replicas"), "Invalid replicas", "%s", sentence.Of(err))
		return
	}
	w.Replicas = replicas
	w.App.Replicas = replicas.Count
	switch {
	case !replicas.PerNode && argument.IsSet(m.Nodes):
		d.Refuse(path.Root("nodes"), "Unexpected nodes", "nodes requires replicas = %q. Remove nodes, or use cluster_group to place replicas.", domain.PerNode)
	case replicas.PerNode && m.Nodes.IsNull():
		d.Refuse(path.Root("nodes"), "Missing nodes", "replicas = %q requires nodes. For all nodes, use nodes = data.homelabops_nodes.<name>.names.", domain.PerNode)
	case replicas.PerNode && d.Known("nodes") && len(w.Nodes) == 0:
		d.Refuse(path.Root("nodes"), "Missing nodes", "nodes is empty, but an App needs at least one replica. "+
			"If the names come from a data source, check its filters. Under mock_provider, give it names with mock_data.")
	case replicas.PerNode && slices.Contains(w.Nodes, "") && d.Known("nodes"):
		d.Refuse(path.Root("nodes"), "Invalid node", "nodes contains an empty or null name. Remove it.")
	}
	if replicas.PerNode {
		w.App.Replicas = len(w.Nodes)
		if err := domain.CheckLabels(w.ReplicaList()); err != nil {
			d.Refuse(path.Root("nodes"), "Invalid node", "%s", sentence.Of(err))
		}
	}
	if d.Known("name") && !m.Name.IsNull() && domain.CheckName(w.App.Name) == nil && replicas.PerNode {
		if err := domain.CheckReplicaNames(w.App.Name, w.ReplicaList()); err != nil {
			d.Refuse(path.Root("name"), "Invalid name", "%s", sentence.Of(err))
		}
	}
}
