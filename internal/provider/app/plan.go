package app

import (
	"cmp"
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// NewModel implements workload.Kind.
func (r *Resource) NewModel() workload.Model { return &model{} }

// Fill implements workload.Kind.
func (r *Resource) Fill(next workload.Model, p *workload.Planning) {
	m := next.(*model)
	mode := cmp.Or(p.Draft.Mode, p.Mode())
	if p.Draft.Mode == "" && p.State.(*model).DeploymentMode.ValueString() == string(fleet.Cluster) {
		mode = fleet.Cluster // p.Mode() is wrong if private state was lost
	}
	m.DeploymentMode = types.StringUnknown()
	if mode != "" && p.Draft.Known("deployment_mode") {
		m.DeploymentMode = types.StringValue(string(mode))
	}
	m.Endpoints = plannedEndpoints(p)
}

// Check implements workload.Kind.
func (r *Resource) Check(p *workload.Planning) diag.Diagnostics {
	if p.Assumed { // other Apps must not take its values for real
		return nil
	}
	if a := p.Draft.Want.App; r.Connection.Known() && p.Draft.Known("name") {
		r.Connection.Claims.PlanVersion(a.Name, cmp.Or(a.Version, "unknown"))
		r.Connection.Claims.PlanUpstreams(a.Name, a.Named())
		if p.Draft.Complete() {
			r.Connection.Claims.PlanConfig(p.Draft.Want.DesiredState)
		}
	}
	return append(r.claim(p.Draft), r.claimEndpoints(p.Draft)...)
}

// CheckOnServer implements workload.Kind.
func (r *Resource) CheckOnServer(ctx context.Context, p *workload.Planning) diag.Diagnostics {
	diags := r.place(ctx, p.Draft, p.CreatesInstance())
	if diags.HasError() {
		return diags
	}
	diags.Append(r.describeRestoredUpstreams(ctx, p)...)
	diags.Append(r.checkGroup(ctx, p)...)
	diags.Append(warnNotOnManager(p)...)
	diags.Append(r.checkNodeConflicts(ctx, p.Draft)...)
	return diags
}

// Found implements workload.Kind.
func (r *Resource) Found(ctx context.Context, state workload.Model, d *workload.Draft, before, now inventory.App) {
	m := state.(*model)
	justImported := m.Instances.IsNull() && m.DeploymentMode.IsNull() // `-generate-config-out` would make the mode an argument
	if !justImported && !r.optedOut(ctx, m, before, now) {
		m.DeploymentMode = types.StringValue(string(modeOf(now)))
	}

	m.Endpoints = withPorts(observedEndpoints(d, now), d.Want.App.Ports)
}

// optedOut reports whether the user has set deployment_mode = "standalone" on a cluster. State alone can't tell: the provider may have
// computed "standalone" before the server joined a cluster. So optedOut checks whether the previous refresh already saw a cluster.
// If that refresh is missing, it reads the configuration stored on the instances.
func (r *Resource) optedOut(ctx context.Context, m *model, before, now inventory.App) bool {
	switch {
	case m.DeploymentMode.ValueString() != string(fleet.Standalone) || len(now.Nodes) == 0:
		return false
	case m.Instances.IsNull():
		return true // an import has just restored the configuration
	case !before.Presumed:
		return len(before.Nodes) > 0
	}
	written := r.written(ctx, now)
	return written == nil || written.DeploymentMode.Equal(m.DeploymentMode)
}

// written returns the configuration stored on the App's instances; nil if there is none.
func (r *Resource) written(ctx context.Context, now inventory.App) *model {
	var form resource.SchemaResponse
	r.Schema(ctx, resource.SchemaRequest{}, &form)
	state := tfsdk.State{Schema: form.Schema}
	m := &model{}
	if !argument.Restore(ctx, &state, now.Arguments()) || state.Get(ctx, m).HasError() {
		return nil
	}
	return m
}

func modeOf(a inventory.App) fleet.Mode {
	if len(a.Nodes) > 0 {
		return fleet.Cluster
	}
	return fleet.Standalone
}

// sorted returns a sorted copy; never nil.
func sorted(texts []string) []string {
	all := append([]string{}, texts...)
	slices.Sort(all)
	return all
}
