package network

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	bridges "github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// model holds the arguments and the computed attributes of a homelabops_network. Schema describes each of them.
type model struct {
	Name      types.String   `tfsdk:"name"`
	Subnet    types.String   `tfsdk:"subnet"`
	Encrypted types.Bool     `tfsdk:"encrypted"`
	Timeouts  timeouts.Value `tfsdk:"timeouts"`

	ID     types.String `tfsdk:"id"`
	Status types.String `tfsdk:"status"`
}

func (m *model) timeouts() workload.TimeLimits { return workload.TimeLimits{Timeouts: m.Timeouts} }

// The values of the attribute "status".
const (
	ready   = "ready"
	drifted = "drifted"
)

// The lengths that Incus allows for the name of a bridge.
const (
	minName = 2
	maxName = 15
)

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = schema.Schema{
		Version: app.Format,
		MarkdownDescription: "An encrypted network on which Apps and instances [reach each other on all nodes](../guides/clusters.md#connect-the-nodes) " +
			"of a cluster. On a single server, it is a plain bridge.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{
				Required: true, PlanModifiers: []planmodifier.String{argument.ReplaceIfKnown("")},
				MarkdownDescription: fmt.Sprintf("Name of the bridge, for the argument `network`. It has %d to %d characters. "+
					"Changing this forces a new resource.", minName, maxName),
			},
			"subnet": schema.StringAttribute{
				Optional: true, Computed: true,
				MarkdownDescription: "IPv4 subnet from /23 to /26, such as `10.77.0.0/24`. Defaults to a free /24, which has 208 addresses for instances. " +
					"It can change only while nothing uses the network.",
			},
			"encrypted": schema.BoolAttribute{
				Optional: true, Computed: true, Default: booldefault.StaticBool(true),
				MarkdownDescription: "Whether WireGuard encrypts the traffic between nodes. Defaults to `true`. " +
					"Changing this pauses that traffic for some seconds.",
			},
			"timeouts": workload.TimeoutsAttribute(ctx),

			"id": schema.StringAttribute{Computed: true, MarkdownDescription: "`<project>/<name>`."},
			"status": schema.StringAttribute{
				Computed: true, MarkdownDescription: "`ready`, or `drifted` until the next apply, for example after a node has joined.",
			},
		},
	}
}

// readArguments validates the arguments and returns the desired network. Unknown values are left out.
func readArguments(m *model) (bridges.ForApps, diag.Diagnostics) {
	var r argument.Reader
	want := bridges.ForApps{Name: r.Name(m.Name), IsUnencrypted: m.Encrypted.Equal(types.BoolValue(false))}
	if length := len(want.Name); length > maxName || (length > 0 && length < minName) {
		r.Refuse(path.Root("name"), "Invalid name", "Name %q has %d characters. Use %d to %d.", want.Name, length, minName, maxName)
	}

	if argument.IsSet(m.Subnet) {
		subnet, err := addresses.ParseSubnet(m.Subnet.ValueString())
		if err != nil {
			r.Refuse(path.Root("subnet"), "Invalid subnet", "%s", sentence.Of(err))
		}
		want.Subnet = subnet
	}
	return want, r.Diagnostics()
}
