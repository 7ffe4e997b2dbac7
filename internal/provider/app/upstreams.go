package app

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

type upstreamModel struct {
	App     types.String `tfsdk:"app"`
	Restore types.Bool   `tfsdk:"restore"`
}

func upstreamsAttribute() schema.Attribute {
	return schema.MapNestedAttribute{
		Optional:            true,
		MarkdownDescription: "Apps that this App [depends on](../guides/apps.md#connect-apps).",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"app": schema.StringAttribute{
				Required:            true,
				MarkdownDescription: "`id` or name of an App in the same project.",
				Validators:          []validator.String{stringvalidator.LengthAtLeast(1)},
			},
			"restore": schema.BoolAttribute{
				Optional: true,
				MarkdownDescription: "Whether the upstream's data belongs to this App, " +
					"and is [restored with it](../guides/apps.md#roll-back-an-app-with-its-database). " +
					"Updates then stop both Apps. `false` only turns off the warning that the data is not restored.",
			},
		}},
	}
}

func (d *draft) readUpstreams(ctx context.Context, m *model) {
	if m.Upstreams.IsUnknown() {
		d.MarkUnknown("upstreams")
	}
	elements := m.Upstreams.Elements()
	if len(elements) == 0 {
		return
	}
	d.Want.App.Upstreams = map[string]renderer.Upstream{}
	d.projects, d.Want.App.Restore = map[string]string{}, map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(elements)) {
		at := path.Root("upstreams").AtMapKey(name)
		object, ok := elements[name].(types.Object)
		if !ok || object.IsNull() {
			d.Refuse(at, "Null value", "The upstream %s is null. Set its app or remove it.", name)
			continue
		}
		var one upstreamModel
		if !d.IsObjectSet("upstreams", object) || !d.DecodeFields(ctx, at, object, &one) {
			continue
		}
		other := d.Text("upstreams", one.App)
		if project, rest, is := strings.Cut(other, "/"); is {
			d.projects[name], other = project, rest
		}
		restore := d.Bool("upstreams", one.Restore, false)
		if one.App.IsUnknown() {
			continue
		}
		d.Want.App.Upstreams[name] = renderer.Upstream{App: other}
		if argument.IsSet(one.Restore) {
			d.Want.App.Restore[other] = d.Want.App.Restore[other] || restore // several upstreams may name one App
		}
	}
}

// checkProjects refuses upstreams in other projects, because networks and permissions may differ between projects.
func (r *Resource) checkProjects(d *draft) {
	if !r.Connection.Known() {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(d.projects)) {
		if project := d.projects[name]; project != r.Connection.Project {
			d.Refuse(path.Root("upstreams").AtMapKey(name).AtName("app"), "Upstream in another project",
				"The upstream %s is in project %q, but the provider uses project %q. Choose an App in the same project.", name, project, r.Connection.Project)
		}
	}
}

// describeUpstreams adds the desired state of each upstream App to the draft, so that the apply can run that App's health check. It
// reads the configuration that is stored on the upstream's instances.
func (r *Resource) describeUpstreams(ctx context.Context, d *workload.Draft) diag.Diagnostics {
	if d.Renderer.Type().TracksReplicas() && len(d.Want.App.Owned()) == 0 {
		return nil
	}
	d.Want.Others.Upstreams = map[string]plan.DesiredState{}
	for _, name := range d.Want.App.Named() {
		now, err := r.Connection.Engine.Observe(ctx, name, inventory.App{})
		if err != nil {
			return diag.Diagnostics{r.Connection.Diagnose(ctx, "read the upstream App "+name, err)}
		}
		if m := r.written(ctx, now); m != nil {
			m.Name = types.StringValue(name)
			if upstream := r.DraftOfState(ctx, m); upstream.Renderer != nil { // nil for a homelabops_instance
				d.Want.Others.Upstreams[name] = upstream.Want.DesiredState
			}
		}
	}
	return nil
}
