package app

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/mapvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/typepage"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	attributes := r.Attributes(ctx, map[string]schema.Attribute{
		"name": schema.StringAttribute{
			Required:            true,
			MarkdownDescription: "App name. Changing this forces a new resource.",
			PlanModifiers:       []planmodifier.String{argument.ReplaceIfKnown("")},
		},
		"type": schema.StringAttribute{
			Required:            true,
			MarkdownDescription: "App type: " + r.typeLinks() + ". Changing this forces a new resource.",
			PlanModifiers:       []planmodifier.String{argument.ReplaceIfKnown("")},
		},
		"image": schema.StringAttribute{
			Required:            true,
			MarkdownDescription: "[Image](../guides/images.md), such as `nginx:1.28.0`.",
		},
		"replicas": schema.StringAttribute{
			Required:            true,
			MarkdownDescription: "Number of replicas, or `\"per-node\"` for one per entry in `nodes`.",
		},
		"nodes": schema.SetAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Nodes for `replicas = \"per-node\"`.",
		},
		"cluster_group": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Incus cluster group to deploy to. Defaults to any node.",
			Validators:          []validator.String{stringvalidator.LengthAtLeast(1)},
		},
		"deployment_mode": schema.StringAttribute{
			Optional: true, Computed: true,
			MarkdownDescription: "Where replicas run: `cluster` (any node) or `standalone` ([one designated node](../guides/clusters.md#the-manager-node)). Defaults to `cluster` if clustered.",
			Validators:          []validator.String{stringvalidator.OneOf(string(fleet.Standalone), string(fleet.Cluster))},
		},
		"offline_nodes": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "If a node is offline: `skip` its replicas (default) or `fail`.",
			Validators:          []validator.String{stringvalidator.OneOf(string(plan.SkipOffline), string(plan.FailOffline))},
		},
		"stable_name": schema.BoolAttribute{
			Optional: true,
			MarkdownDescription: "Keep the [names and addresses](../guides/apps.md#names-between-apps) of a stateless App's instances. " +
				"An update then stops each instance before it starts the new one. Defaults to `false`.",
		},
		"overrides": schema.DynamicAttribute{
			Optional:            true,
			MarkdownDescription: "Per-replica `environment`, `params` and `files`, keyed by [ordinal or node name](../guides/clusters.md).",
		},
		"params": schema.DynamicAttribute{
			Optional:            true,
			MarkdownDescription: "Settings of the App type.",
		},
		"environment": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Environment variables. The provider adds [`HOMELABOPS_*`](../guides/clusters.md).",
		},
		"files": argument.FilesAttribute(),
		"secrets_wo": schema.MapAttribute{
			Optional: true, WriteOnly: true, ElementType: types.StringType,
			MarkdownDescription: "[Secrets](../guides/apps.md#secrets), written to `" + renderer.SecretsPath + "<name>`.",
			Validators:          []validator.Map{mapvalidator.AlsoRequires(path.MatchRoot("secrets_wo_version"))},
		},
		"secrets_wo_version": schema.Int64Attribute{
			Optional:            true,
			MarkdownDescription: "Increase this to roll out changed secrets.",
			Validators:          []validator.Int64{int64validator.AlsoRequires(path.MatchRoot("secrets_wo"))},
		},
		"secrets_uid": schema.Int64Attribute{
			Optional:            true,
			MarkdownDescription: "UID that owns secret files. Defaults to the image's user.",
			Validators:          []validator.Int64{int64validator.AtLeast(0)},
		},
		"limits": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Incus limits, such as `memory = \"512MiB\"`. Updated in place.",
		},
		"volumes":   argument.VolumesAttribute(true),
		"upstreams": upstreamsAttribute(),
		"endpoint":  endpointAttribute(),
		"health":    argument.HealthAttribute("the [check of the App type or of the image](../guides/rollout-rules.md#health-checks)"),
		"rollout":   argument.RolloutAttribute(true),

		"class": schema.StringAttribute{
			Computed:            true,
			MarkdownDescription: "Category that determines the update strategy. `exclusive` means [downtime](../guides/rollout-rules.md#downtime).",
		},
		"endpoints": schema.ListAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: endpointsDescription},
		"instances": schema.MapNestedAttribute{
			Computed:            true,
			MarkdownDescription: "Instances, keyed by ordinal or node name.",
			NestedObject:        schema.NestedAttributeObject{Attributes: replica.Attributes()},
		},
	})
	resp.Schema = schema.Schema{
		Version:             domain.Format,
		MarkdownDescription: "Manages an App: a long-lived workload on Incus instances. Failed updates are rolled back.",
		Attributes:          attributes,
	}
}

func (r *Resource) typeLinks() string {
	var links []string
	for _, name := range r.types.Types() {
		links = append(links, fmt.Sprintf("[`%s`](../guides/%s#%[1]s)", name, typepage.FileName))
	}
	return strings.Join(links, ", ")
}

var interfaceName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9._-]{0,14}$`)

func endpointAttribute() schema.Attribute {
	return schema.SingleNestedAttribute{
		Optional: true,
		MarkdownDescription: "[Stable address](../guides/apps.md#endpoints) of the App: a network forward on a bridge, or a load balancer on OVN. " +
			"Apps can share an address on different ports.",
		Attributes: map[string]schema.Attribute{
			"vrrp": schema.SingleNestedAttribute{
				Optional:            true,
				MarkdownDescription: "Floating IP address ([VRRP](../guides/clusters.md#vrrp)), only for `haproxy`.",
				Attributes: map[string]schema.Attribute{
					"router_id":     schema.Int64Attribute{Required: true, MarkdownDescription: "Virtual router ID (VRID), unique on the network.", Validators: []validator.Int64{int64validator.Between(1, 255)}},
					"prefix_length": schema.Int64Attribute{Required: true, MarkdownDescription: "Prefix length of `listen_address`, such as `24`.", Validators: []validator.Int64{int64validator.Between(1, 128)}},
					"interface":     schema.StringAttribute{Optional: true, MarkdownDescription: "Network interface. Defaults to `eth0`.", Validators: []validator.String{stringvalidator.RegexMatches(interfaceName, "must be the name of a network interface")}},
				},
			},
			"listen_address": schema.StringAttribute{Required: true, MarkdownDescription: "IP address clients connect to, outside the DHCP range. Route it to the Incus server."},
			"ports": schema.ListNestedAttribute{
				Required: true, MarkdownDescription: "Ports to forward.",
				Validators: []validator.List{listvalidator.SizeAtLeast(1)},
				NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
					"listen":   schema.Int64Attribute{Required: true, MarkdownDescription: "Port of the endpoint.", Validators: []validator.Int64{int64validator.Between(1, 65535)}},
					"target":   schema.Int64Attribute{Optional: true, MarkdownDescription: "Port of the instance. Defaults to `listen`.", Validators: []validator.Int64{int64validator.Between(1, 65535)}},
					"protocol": schema.StringAttribute{Optional: true, MarkdownDescription: "`tcp` (default) or `udp`.", Validators: []validator.String{stringvalidator.OneOf("tcp", "udp")}},
				}},
			},
		},
	}
}
