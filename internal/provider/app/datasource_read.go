package app

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

type dataModel struct {
	Name      types.String `tfsdk:"name"`
	ID        types.String `tfsdk:"id"`
	Type      types.String `tfsdk:"type"`
	Class     types.String `tfsdk:"class"`
	Version   types.String `tfsdk:"version"`
	Endpoints types.List   `tfsdk:"endpoints"`
	Upstreams types.Map    `tfsdk:"upstreams"`
	Instances types.Map    `tfsdk:"instances"`
	Lock      *lockModel   `tfsdk:"lock"`

	RestorePoints []restorePointModel `tfsdk:"restore_points"`
}

// ValidateConfig implements datasource.DataSourceWithValidateConfig.
func (d *DataSource) ValidateConfig(ctx context.Context, req datasource.ValidateConfigRequest, resp *datasource.ValidateConfigResponse) {
	var name types.String
	resp.Diagnostics.Append(req.Config.GetAttribute(ctx, path.Root("name"), &name)...)
	if name.IsNull() || name.IsUnknown() {
		return
	}
	if err := domain.CheckName(name.ValueString()); err != nil {
		resp.Diagnostics.AddAttributeError(path.Root("name"), "Invalid name", sentence.Of(err))
	}
}

// Read implements datasource.DataSource.
func (d *DataSource) Read(ctx context.Context, req datasource.ReadRequest, resp *datasource.ReadResponse) {
	var m dataModel
	resp.Diagnostics.Append(req.Config.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	if !d.connection.Known() {
		resp.Diagnostics.Append(connection.NotKnown("read the App"))
		return
	}
	project, name := d.connection.Project, m.Name.ValueString()
	o, err := d.connection.Engine.Observe(ctx, name, inventory.App{})
	if err != nil {
		resp.Diagnostics.Append(d.connection.Diagnose(ctx, fmt.Sprintf("read App %q", name), err))
		return
	}
	hidden := strings.Join(o.Hidden, ", ")
	first := o.First()
	switch {
	case first == nil && hidden != "":
		resp.Diagnostics.AddAttributeError(path.Root("name"), "App is not available", fmt.Sprintf("Can't read App %q in project %q: the node of %s is offline. Bring the node back.", name, project, hidden))
		return
	case first == nil:
		resp.Diagnostics.AddAttributeError(path.Root("name"), "No such App", fmt.Sprintf("Project %q has no App %q, or the App is still being created. Check the name of the App, and the project in the provider configuration.", project, name))
		return
	case first.Tags.Type == machine.TypeName:
		resp.Diagnostics.AddAttributeError(path.Root("name"), "Not an App", fmt.Sprintf("%s in project %q is a homelabops_instance, which has no data source.", name, project))
		return
	case hidden != "":
		resp.Diagnostics.AddAttributeWarning(path.Root("name"), "Replicas may be missing", fmt.Sprintf("The list of instances may be incomplete, because a node is offline. The provider can't read %s, which may belong to App %q.", hidden, name))
	}
	was := &workload.Draft{}
	r := &Resource{types: d.types}
	if written := r.written(ctx, o); written != nil {
		was = r.DraftOfState(ctx, written)
	}
	m.ID = types.StringValue(project + "/" + name)
	m.Type, m.Version, m.Class = outcome.Text(first.Tags.Type), outcome.Text(first.Tags.Version), outcome.Text(d.classOf(was, first.Tags.Type))
	m.Endpoints = withPorts(observedEndpoints(was, o), domain.PortsOf(first.Config))
	m.Instances = replica.Value(replica.Observed(nil, o, nil))
	upstreams := map[string]attr.Value{}
	for alias, other := range o.Upstreams() {
		upstreams[alias] = types.StringValue(project + "/" + other)
	}
	m.Upstreams = types.MapValueMust(types.StringType, upstreams)
	resp.Diagnostics.Append(d.readRestorePoints(ctx, &m)...)
	m.Lock, err = d.lock(ctx, name, domain.StackOf(first.Config))
	switch {
	case errors.Is(err, incus.ErrForbidden):
		resp.Diagnostics.AddAttributeWarning(path.Root("lock"), "Lock is not available", fmt.Sprintf("Could not read the lock of App %q: %s. Check lock_project in the provider configuration, and this client's access to that project.", name, err))
	case err != nil:
		resp.Diagnostics.Append(d.connection.Diagnose(ctx, fmt.Sprintf("read the lock of App %q", name), err))
	}
	resp.Diagnostics.Append(resp.State.Set(ctx, &m)...)
}

// classOf returns the App's update class. It falls back to the App type's class if the instances have no stored configuration.
func (d *DataSource) classOf(was *workload.Draft, kind string) string {
	if class, ok := was.Class(); ok {
		return class.String()
	}
	if found, err := d.types.Get(kind); err == nil {
		return found.Type().Class.String()
	}
	return ""
}
