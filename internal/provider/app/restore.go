package app

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
)

// This file deals with an App's restore points, which hold its image and data at one moment. A restore point can include the data of upstreams, which
// are other Apps that this App depends on, such as its database.

// describeRestoredUpstreams adds the configuration of each upstream with restore = true to the desired state in p.Draft. It uses the upstream's
// planned configuration if this Terraform run has planned one, and otherwise the configuration that is stored on the server.
func (r *Resource) describeRestoredUpstreams(ctx context.Context, p *workload.Planning) diag.Diagnostics {
	want := &p.Draft.Want
	if p.Plan == nil || len(want.App.Owned()) == 0 {
		return nil
	}

	diags := r.describeUpstreams(ctx, p.Draft)
	for _, name := range want.App.Owned() {
		if planned, found := r.Connection.Claims.PlannedConfig(name); found {
			want.Others.Upstreams[name] = planned
		}
	}
	return diags
}

// restorePointModel is one element of the data source's attribute restore_points.
type restorePointModel struct {
	Name    string       `tfsdk:"name"`
	Time    string       `tfsdk:"time"`
	Reason  string       `tfsdk:"reason"`
	Image   types.String `tfsdk:"image"`
	Version types.String `tfsdk:"version"`
	Apps    []string     `tfsdk:"apps"`
	Volumes []string     `tfsdk:"volumes"`
}

func restorePointsAttribute() schema.Attribute {
	text := func(description string) schema.Attribute {
		return schema.StringAttribute{Computed: true, MarkdownDescription: description}
	}
	texts := func(description string) schema.Attribute {
		return schema.ListAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: description}
	}
	return schema.ListNestedAttribute{
		Computed:            true,
		MarkdownDescription: "[Restore points](../guides/restore.md#restore-points), newest first.",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"name":    text("Value for `restore_point`, and name of the snapshots."),
			"time":    text("Time of the data, in RFC 3339 format."),
			"reason":  text("Why it was taken, such as `before an update`."),
			"image":   text("Image of the App at that time. Null if unknown."),
			"version": text("Version of the App at that time. Null if unknown."),
			"apps":    texts("Names of the Apps whose data it has."),
			"volumes": texts("Volumes that have its snapshots, as `<pool>/<name>`."),
		}},
	}
}

// readRestorePoints sets the attribute restore_points. A failure to read them, for example because a node is offline, is only a warning.
func (d *DataSource) readRestorePoints(ctx context.Context, m *dataModel) (diags diag.Diagnostics) {
	name := m.Name.ValueString()
	points, err := d.connection.Engine.RestorePoints(ctx, name)
	if err != nil {
		diags.AddAttributeWarning(path.Root("restore_points"), "Restore points are not available",
			fmt.Sprintf("Could not read the restore points of App %q: %s", name, outcome.Cause(err)))
		return diags
	}

	m.RestorePoints = []restorePointModel{}
	for _, p := range points {
		thisApp, _ := p.App(name)
		point := restorePointModel{
			Name: p.Name, Time: p.Time.UTC().Format(time.RFC3339), Image: outcome.Text(thisApp.Image), Version: outcome.Text(thisApp.Version),
		}
		point.Reason = p.Why()
		for _, a := range p.Apps {
			point.Apps = append(point.Apps, a.Name)
		}
		point.Volumes = p.Holders()
		m.RestorePoints = append(m.RestorePoints, point)
	}
	return nil
}
