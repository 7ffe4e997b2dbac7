package backup

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
)

// model holds the arguments and the computed attributes of a homelabops_backup. Schema describes each of them.
type model struct {
	agent.Reporting              // the attributes that it shares with other resources that run an agent, such as ping_url and network
	Repository      types.String `tfsdk:"repository"`
	Schedule        types.String `tfsdk:"schedule"`
	TimeZone        types.String `tfsdk:"time_zone"`
	Keep            types.Map    `tfsdk:"keep"`
	Check           types.Object `tfsdk:"check"`
	UploadLimit     types.String `tfsdk:"upload_limit"`
	Environment     types.Map    `tfsdk:"environment"`
	Secrets         types.Map    `tfsdk:"secrets_wo"`
	SecretsVersion  types.Int64  `tfsdk:"secrets_wo_version"`

	Instances types.List `tfsdk:"instances"`
}

// checkModel is the argument `check`.
type checkModel struct {
	Every types.String `tfsdk:"every"`
	Read  types.String `tfsdk:"read"`
}

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	text := func(description string) schema.Attribute {
		return schema.StringAttribute{Optional: true, MarkdownDescription: description, Validators: workload.NotEmpty}
	}
	resp.Schema = schema.Schema{
		Version: app.Format,
		MarkdownDescription: "Backs up stacks, Apps and instances to a restic repository, on a schedule. " +
			"Each change replaces its agent, and a destroy never touches the repository.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{
				Required: true, PlanModifiers: []planmodifier.String{argument.ReplaceIfKnown("")},
				MarkdownDescription: "Name, at most 24 characters. Changing this forces a new resource.",
			},
			"repository": schema.StringAttribute{
				Required:            true,
				MarkdownDescription: "Repository as restic writes it, or the path of an existing folder on the server. A missing repository is created.",
			},
			"schedule":  schema.StringAttribute{Required: true, MarkdownDescription: "When to back up, as in cron: `30 3 * * *`, `@daily` or `@every 6h`."},
			"time_zone": text("Time zone of `schedule` and `keep`, such as `Europe/Berlin`. Defaults to `UTC`."),
			"keep": schema.MapAttribute{
				Optional: true, ElementType: types.Int64Type,
				MarkdownDescription: "Number of `last`, `hourly`, `daily`, `weekly`, `monthly` and `yearly` backups to keep, " +
					"besides those of the last 48 hours. Without it, none is deleted.",
			},
			"check": schema.SingleNestedAttribute{
				Optional: true, MarkdownDescription: "Settings of the [check of the repository](../guides/backup.md#notice-a-failure), which is always on.",
				Attributes: map[string]schema.Attribute{
					"every": text("Interval between checks. Defaults to `7d`."),
					"read": text("Share of the data that each check downloads, from `0%` to `100%`. Each check reads the next part. " +
						"Defaults to `5%`, or to all of a repository of up to 1 GiB."),
				},
			},
			"upload_limit": schema.StringAttribute{
				Optional: true, Validators: argument.IsSize, MarkdownDescription: "Maximum upload per second, such as `2MiB`. Defaults to no limit.",
			},
			"ping_url": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "Gets a GET request after each good run. After a failure, `<ping_url>/fail` gets the error.",
			},
			"environment": schema.MapAttribute{
				Optional: true, ElementType: types.StringType, MarkdownDescription: "Variables for restic that are no secrets, such as `AWS_DEFAULT_REGION`.",
			},
			"secrets_wo": schema.MapAttribute{
				Required: true, WriteOnly: true, ElementType: types.StringType,
				MarkdownDescription: "`RESTIC_PASSWORD` and the other secret variables for restic. A key such as `/root/.ssh/id_ed25519` becomes a file.",
			},
			"secrets_wo_version": schema.Int64Attribute{
				Required: true, MarkdownDescription: "Increase this to roll out changed secrets. Until then, each plan warns.",
			},
			"image":   text("Image with restic 0.17 or later. Defaults to `" + install.DefaultImage + "`."),
			"network": text("Incus network of the agent. Defaults to the network in `profiles`."),
			"profiles": schema.ListAttribute{
				Optional: true, ElementType: types.StringType, MarkdownDescription: "Incus profiles of the agent. Defaults to `[\"default\"]`.",
			},
			"timeouts": workload.TimeoutsAttribute(ctx),

			"id": schema.StringAttribute{Computed: true, MarkdownDescription: "`<project>/<name>`, for `backup.to`."},
			"status": schema.StringAttribute{
				Computed: true,
				MarkdownDescription: "`running`, or `stopped`, `missing` or `outdated` until the next apply. " +
					"The agent of another release of the provider is `outdated`.",
			},
			"instances": schema.ListAttribute{
				Computed: true, ElementType: types.StringType, MarkdownDescription: "Instances of the agents: one for each node that is online.",
			},
		},
	}
}
