package instance

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
)

// Values of the "type" argument.
const (
	container = "container"
	vm        = "virtual-machine"
)

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	attributes := r.Attributes(ctx, map[string]schema.Attribute{
		"name": schema.StringAttribute{
			Required:            true,
			MarkdownDescription: "Instance name. Changing this forces a new resource to be created.",
			PlanModifiers:       []planmodifier.String{argument.ReplaceIfKnown("")},
		},
		"image": schema.StringAttribute{
			Required:            true,
			MarkdownDescription: "[Image](../guides/images.md), such as `images:debian/13`. Changing this replaces the instance.",
		},
		"type": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "`container` (default) or `virtual-machine`. Changing this forces a new resource to be created.",
			Validators:          []validator.String{stringvalidator.OneOf(container, vm)},
			PlanModifiers:       []planmodifier.String{argument.ReplaceIfKnown(container)},
		},
		"static_ip": schema.StringAttribute{
			Optional: true,
			MarkdownDescription: "Static address of `eth0`, outside the DHCP range. " +
				"Requires `network` and causes [downtime](../guides/rollout-rules.md#downtime) during updates.",
		},
		"mac": schema.StringAttribute{
			Optional: true,
			MarkdownDescription: "MAC address of `eth0`, such as `10:66:6a:00:00:14`. " +
				"Requires `network` and causes [downtime](../guides/rollout-rules.md#downtime) during updates.",
		},
		"security": schema.SingleNestedAttribute{
			Optional:            true,
			MarkdownDescription: "Security settings of a virtual machine.",
			Attributes: map[string]schema.Attribute{
				"tpm":         schema.BoolAttribute{Optional: true, MarkdownDescription: "Add a TPM. Its contents are lost when the instance is replaced. Defaults to `false`."},
				"secure_boot": schema.BoolAttribute{Optional: true, MarkdownDescription: "Boot only signed software. Defaults to `true`."},
			},
		},
		"volumes": argument.VolumesAttribute(false),
		"environment": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Environment variables. The provider adds `HOMELABOPS_INSTANCE`, `HOMELABOPS_NODE` and `HOMELABOPS_GENERATION`.",
		},
		"files": argument.FilesAttribute(" Not supported for virtual machines."),
		"limits": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Incus limits, such as `memory = \"512MiB\"`. Updated in place.",
		},
		"node": schema.StringAttribute{
			Optional: true,
			MarkdownDescription: "Cluster node. Defaults to a node chosen by Incus. " +
				"Changing this replaces the instance and [moves its volumes](../guides/apps.md#move-data-to-another-pool-or-node).",
			Validators: workload.NotEmpty,
		},
		"cluster_group": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Cluster group from which a node is chosen for new instances. Defaults to all nodes. Conflicts with `node`.",
			Validators:          workload.NotEmpty,
		},
		"health":  argument.HealthAttribute("checking that the instance runs"),
		"rollout": argument.RolloutAttribute(false),

		"class":      schema.StringAttribute{Computed: true, MarkdownDescription: "`exclusive` if the old instance must stop before its replacement starts, otherwise `stateless`."},
		"location":   schema.StringAttribute{Computed: true, MarkdownDescription: "Node hosting the instance."},
		"generation": schema.Int64Attribute{Computed: true, MarkdownDescription: "Number that increases with each replacement."},
		"ipv4":       schema.StringAttribute{Computed: true, MarkdownDescription: "First global IPv4 address."},
		"ipv6":       schema.StringAttribute{Computed: true, MarkdownDescription: "First global IPv6 address."},
		"status": schema.StringAttribute{
			Computed:            true,
			MarkdownDescription: "`running`, or a [problem](../guides/rollout-rules.md#drift) such as `stopped`.",
		},
	})
	resp.Schema = schema.Schema{
		Version:             app.Format,
		MarkdownDescription: "Manages an Incus instance (container or virtual machine) that keeps its name across updates. Failed updates are rolled back.",
		Attributes:          attributes,
	}
}
