package instance

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/path"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
)

// draft is the desired state, as read from a configuration. Arguments with unknown values are left out.
type draft struct{ workload.Draft }

// DraftOfConfig implements workload.Kind.
func (r *Resource) DraftOfConfig(ctx context.Context, config workload.Model) *workload.Draft {
	d := newDraft(ctx, config.(*model))
	r.CheckImageRemote(d)
	return r.AddSpellings(d)
}

// DraftOfState implements workload.Kind.
func (r *Resource) DraftOfState(ctx context.Context, state workload.Model) *workload.Draft {
	return r.AddSpellings(newDraft(ctx, state.(*model)))
}

// newDraft reads and checks the arguments. It uses neither the server nor computed attributes, so the same configuration always gives the same
// draft.
func newDraft(ctx context.Context, m *model) *workload.Draft {
	d := &draft{}
	d.Renderer = machine.Renderer{}
	w := &d.Want
	w.FixedName, w.Replicas = true, domain.Replicas{Count: 1}
	w.App.Type, w.App.Replicas = machine.TypeName, 1
	w.App.VM = d.Text("type", m.Type) == vm
	d.Read(ctx, &m.Common, taken(ctx, m))
	w.Node = d.Text("node", m.Node)
	if argument.IsSet(m.Node, m.ClusterGroup) {
		d.Refuse(path.Root("cluster_group"), "Unexpected cluster_group", "cluster_group conflicts with node. Remove one of the two.")
	}
	d.readAddresses(m)
	d.readSecurity(ctx, m)
	d.checkVM()
	d.Check()
	return &d.Draft
}

// taken maps each reserved device name to the argument that creates the device.
func taken(ctx context.Context, m *model) map[string]string {
	all := map[string]string{}
	if argument.IsSet(m.MAC) {
		all["eth0"] = "mac"
	}
	if argument.IsSet(m.StaticIP) {
		all["eth0"] = "static_ip"
	}
	var security securityModel
	if argument.IsSet(m.Security) && (&argument.Reader{}).DecodeFields(ctx, path.Root("security"), m.Security, &security) && security.TPM.ValueBool() {
		all[tpmDevice] = "security.tpm"
	}
	return all
}
