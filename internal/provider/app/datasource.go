package app

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// DataSource is the data source homelabops_app.
type DataSource struct {
	types      *renderer.Registry
	connection *connection.Connection
}

var _ datasource.DataSourceWithConfigure = (*DataSource)(nil)

// NewDataSource returns the data source for the given App types.
func NewDataSource(types *renderer.Registry) datasource.DataSource { return &DataSource{types: types} }

// Metadata implements datasource.DataSource.
func (d *DataSource) Metadata(_ context.Context, req datasource.MetadataRequest, resp *datasource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_app"
}

// Configure implements datasource.DataSourceWithConfigure.
func (d *DataSource) Configure(_ context.Context, req datasource.ConfigureRequest, resp *datasource.ConfigureResponse) {
	c, diags := connection.Of(req.ProviderData)
	resp.Diagnostics.Append(diags...)
	d.connection = c
}

// Schema implements datasource.DataSource.
func (d *DataSource) Schema(_ context.Context, _ datasource.SchemaRequest, resp *datasource.SchemaResponse) {
	resp.Schema = schema.Schema{
		MarkdownDescription: "Reads an App, for example to use it in `upstreams` of another Terraform configuration.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{Required: true, MarkdownDescription: "Name of the App."},
			"id":   schema.StringAttribute{Computed: true, MarkdownDescription: "`<project>/<name>`."},
			"type": schema.StringAttribute{Computed: true, MarkdownDescription: "App type."},
			"class": schema.StringAttribute{
				Computed: true,
				MarkdownDescription: "Category that determines the [update strategy](../guides/rollout-rules.md#strategies), " +
					"such as `stateless` (no downtime) or `exclusive` (downtime).",
			},
			"version":   schema.StringAttribute{Computed: true, MarkdownDescription: "Version of the software. Null if unknown."},
			"endpoints": schema.ListAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: endpointsDescription},
			"upstreams": schema.MapAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: "IDs of the Apps that this App connects to, keyed by upstream name."},
			"instances": schema.MapNestedAttribute{
				Computed:            true,
				MarkdownDescription: "Instances, keyed by ordinal (`\"0\"`, `\"1\"`, …) or node name.",
				NestedObject:        schema.NestedAttributeObject{Attributes: replica.DataAttributes()},
			},
			"restore_points": restorePointsAttribute(),
			"lock": schema.SingleNestedAttribute{
				Computed:            true,
				MarkdownDescription: "Lock that prevents concurrent applies. Null unless an apply is changing the App.",
				Attributes: map[string]schema.Attribute{
					"holder":   schema.StringAttribute{Computed: true, MarkdownDescription: "User and host that hold the lock."},
					"term":     schema.Int64Attribute{Computed: true, MarkdownDescription: "Sequence number of the lock. It increases with each apply."},
					"acquired": schema.StringAttribute{Computed: true, MarkdownDescription: "Time at which the apply took the lock, in RFC 3339 format."},
					"expires":  schema.StringAttribute{Computed: true, MarkdownDescription: "Time at which the lock expires if the apply stops renewing it."},
				},
			},
		},
	}
}
