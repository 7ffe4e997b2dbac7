package stack

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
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

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// model holds the arguments and the computed attributes of a homelabops_stack. Schema describes each of them.
type model struct {
	workload.Protection

	Name           types.String   `tfsdk:"name"`
	Files          types.List     `tfsdk:"files"`
	Contents       types.List     `tfsdk:"contents"`
	EnvFiles       types.List     `tfsdk:"env_files"`
	AdoptFolders   types.List     `tfsdk:"adopt_folders"`
	Variables      types.Map      `tfsdk:"variables"`
	Secrets        types.Map      `tfsdk:"secrets_wo"`
	SecretsVersion types.Int64    `tfsdk:"secrets_wo_version"`
	Running        types.Bool     `tfsdk:"running"`
	FollowTags     types.Bool     `tfsdk:"follow_tags"`
	FollowRetry    types.String   `tfsdk:"follow_tags_retry"`
	MinAge         types.String   `tfsdk:"min_age"`
	Overrides      types.Map      `tfsdk:"overrides"`
	Volumes        types.Map      `tfsdk:"volumes"`
	DockerSocket   types.String   `tfsdk:"docker_socket"`
	SharesLabels   types.Bool     `tfsdk:"share_secret_labels"`
	SharedStorage  types.Object   `tfsdk:"shared_storage"`
	Rollout        types.Object   `tfsdk:"rollout"`
	RenamedFrom    types.String   `tfsdk:"renamed_from"`
	RestorePoint   types.String   `tfsdk:"restore_point"`
	StoragePool    types.String   `tfsdk:"storage_pool"`
	Profiles       types.List     `tfsdk:"profiles"`
	Node           types.String   `tfsdk:"node"`
	Subnet         types.String   `tfsdk:"subnet"`
	HostNetwork    types.Object   `tfsdk:"host_network"`
	Uplink         types.String   `tfsdk:"uplink"`
	ListenAddress  types.String   `tfsdk:"listen_address"`
	OnFailure      types.String   `tfsdk:"on_failure"`
	Timeouts       timeouts.Value `tfsdk:"timeouts"`

	ID            types.String `tfsdk:"id"`
	Digest        types.String `tfsdk:"digest"`
	Network       types.String `tfsdk:"network"`
	NetworkStatus types.String `tfsdk:"network_status"`
	Services      types.Map    `tfsdk:"services"`
	Endpoints     types.List   `tfsdk:"endpoints"`
	RestorePoints types.List   `tfsdk:"restore_points"`
	PointDetails  types.Map    `tfsdk:"restore_point_details"`
	RolloutPlan   types.Object `tfsdk:"rollout_plan"`
}

// timeouts returns the settings that determine the timeouts of an operation. Filling volumes from existing data and upgrading a database may copy
// any amount of data.
func (m *model) timeouts() workload.TimeLimits {
	return m.ExtendTimeouts(workload.TimeLimits{Timeouts: m.Timeouts, Rollout: m.Rollout, MayCopyData: m.importsData() || m.upgradesDatabase()}, m.RestorePoint)
}

// upgradesDatabase reports whether any service sets upgrade_to.
func (m *model) upgradesDatabase() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(entriesOf(m.Overrides))), func(e entry) bool { return !e["upgrade_to"].IsNull() })
}

// overrideModel is one element of the argument `overrides`.
type overrideModel struct {
	Skip         types.Bool   `tfsdk:"skip"`
	Image        types.String `tfsdk:"image"`
	Running      types.Bool   `tfsdk:"running"`
	OnUnhealthy  types.String `tfsdk:"on_unhealthy"`
	Ignore       types.List   `tfsdk:"ignore"`
	Version      types.String `tfsdk:"version"`
	UpgradeTo    types.String `tfsdk:"upgrade_to"`
	ShareSafe    types.String `tfsdk:"share_safe"`
	EarlyClients types.Bool   `tfsdk:"early_clients"`
	StartEmpty   types.List   `tfsdk:"start_empty"`
	Health       types.Object `tfsdk:"health"`
	Page         types.Object `tfsdk:"page"`
	Config       types.Map    `tfsdk:"config"`
	Devices      types.Map    `tfsdk:"devices"`
}

func optionalString(description string) schema.StringAttribute {
	return schema.StringAttribute{Optional: true, MarkdownDescription: description, Validators: workload.NotEmpty}
}

func optionalStringList(description string) schema.ListAttribute {
	return schema.ListAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: description}
}

func computedString(description string) schema.Attribute {
	return schema.StringAttribute{Computed: true, MarkdownDescription: description}
}

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	uplink := optionalString(
		"Uplink network. If it is set, the stack's network is an [OVN overlay](../guides/clusters.md#a-stack-on-an-overlay) instead of a bridge. " +
			"Changing this forces a new resource.")
	uplink.PlanModifiers = []planmodifier.String{argument.ReplaceIfKnown("")}
	listen := optionalString("With `uplink`: the address on which the ports are published. It must be in the uplink's subnet or `ipv4.routes`.")
	listen.Validators = []validator.String{stringvalidator.AlsoRequires(path.MatchRoot("uplink"))}
	subnet := optionalString("[Subnet](../guides/networking.md#subnets) of the stack's main bridge, such as `172.30.5.0/24`. " +
		"Defaults to the `ipam` of the files, or else to a free one.")
	subnet.Validators = append([]validator.String{stringvalidator.ConflictsWith(path.MatchRoot("uplink"))}, subnet.Validators...)

	// Start from the rollout settings of a single instance. A stack always accepts downtime, so allow_downtime is removed. Its services may have
	// replicas whose connections must drain, so drain_timeout is added.
	const withReplicaSettings = false
	rollout := argument.RolloutAttribute(withReplicaSettings).(schema.SingleNestedAttribute)
	delete(rollout.Attributes, "allow_downtime")
	delete(rollout.Attributes, "discard") // a stack has a volume for each folder that an image declares, and is never imported from plain instances
	rollout.Attributes["drain_timeout"] = argument.DrainTimeoutAttribute()

	resp.Schema = schema.Schema{
		Version: app.Format,
		MarkdownDescription: "Runs a Compose file. If an update fails, the old services return. " +
			"If they have stopped for the update, their volumes are restored too.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{
				Required: true, PlanModifiers: []planmodifier.String{argument.ReplaceIfKnown("")},
				MarkdownDescription: fmt.Sprintf("Stack name, at most %d characters. Changing this forces a new resource; see `renamed_from`.",
					compose.MaxStackName),
			},
			"files": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				Validators: []validator.List{listvalidator.SizeAtLeast(1), listvalidator.AtLeastOneOf(path.MatchRoot("contents"))},
				MarkdownDescription: "Paths of the Compose files. Later files override earlier ones, as with `docker compose -f`. " +
					"Set this, `contents`, or both.",
			},
			"contents": optionalStringList("Texts of further Compose files, as from `templatefile()`. They follow `files`, and are in the state. " +
				"Their relative paths begin at the first of `files`, or else at the root module."),
			"env_files": optionalStringList(
				"Paths of the files that take the place of `.env`, as with `docker compose --env-file`. Later files override earlier ones."),
			"adopt_folders": optionalStringList("Folders of the server. Each writable mount at or below one " +
				"[becomes a volume](../guides/storage.md#adopt-folders), which gets a copy of the folder once."),
			"variables": schema.MapAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Values for `${NAME}` in the files. They override `.env`. Errors may show them, even if they are `sensitive`, " +
					"so put secrets into `secrets_wo`.",
			},
			"secrets_wo": schema.MapAttribute{
				Optional: true, WriteOnly: true, ElementType: types.StringType,
				MarkdownDescription: "Like `variables`, but [in neither plan nor state](../guides/secrets.md#variables-and-secrets).",
				Validators:          []validator.Map{mapvalidator.AlsoRequires(path.MatchRoot("secrets_wo_version"))},
			},
			"secrets_wo_version": schema.Int64Attribute{
				Optional: true, MarkdownDescription: "Increase this to roll out changed secrets.",
				Validators: []validator.Int64{int64validator.AlsoRequires(path.MatchRoot("secrets_wo"))},
			},
			"follow_tags": schema.BoolAttribute{
				Optional: true, MarkdownDescription: "Plan an [update when a tag moves](../guides/updates.md#update-every-night). Defaults to `false`.",
			},
			"follow_tags_retry": optionalString("Change this to try builds again that were rolled back."),
			"min_age":           argument.MinAgeAttribute(),
			"running":           argument.RunningAttribute(),
			"overrides":         overridesAttribute(),
			"volumes":           volumesAttribute(),
			"shared_storage":    sharedStorageAttribute(),
			"docker_socket": schema.StringAttribute{
				Optional: true, Validators: workload.NotEmpty,
				MarkdownDescription: "`id` of a `homelabops_docker_socket`. Services that mount Docker's socket can then " +
					"[read about all workloads of the project](../guides/docker-socket.md).",
			},
			"share_secret_labels": schema.BoolAttribute{
				Optional: true,
				MarkdownDescription: "Lets each client of a `homelabops_docker_socket` read the [labels that have a secret]" +
					"(../guides/docker-socket.md#labels-with-secrets), as in Docker. Plans, the state and logs still don't show them.",
			},
			"rollout":      rollout,
			"renamed_from": workload.RenamedFromAttribute(),
			"restore_point": optionalString("One of `restore_points` to " +
				"[return to](../guides/restore.md#return-to-an-earlier-state), or `backup.<ID>`. " +
				"It acts once, when it is set or changed."),
			"storage_pool": optionalString("Storage pool of root disks and new volumes. Defaults to the profiles' pool."),
			"profiles": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Incus profiles, in order. Defaults to `[\"default\"]`. For Compose's profiles, set the variable `COMPOSE_PROFILES`.",
			},
			"node": optionalString("Node that runs all services. Changing it [moves the stack](../guides/clusters.md#move-a-stack). " +
				"Without it, a stack uses all nodes."),
			"backup":         argument.BackupAttribute(),
			"backup_drill":   argument.DrillAttribute(),
			"sandbox":        argument.SandboxAttribute(),
			"on_destroy":     workload.OnDestroyAttribute(),
			"subnet":         subnet,
			"host_network":   hostNetworkAttribute(),
			"uplink":         uplink,
			"listen_address": listen,
			"on_failure":     workload.OnFailureAttribute(),
			"timeouts":       workload.TimeoutsAttribute(ctx),

			"id":             computedString("`<project>/<name>`."),
			"digest":         computedString("Digest of the files and variables."),
			"network":        computedString("Name of the stack's main bridge, or of its overlay."),
			"network_status": computedString("`ready`, or `drifted` if the names, the firewall or the links of the network need a repair."),
			"services":       servicesAttribute(),
			"endpoints": schema.ListAttribute{
				Computed: true, ElementType: types.StringType, MarkdownDescription: "Published ports, such as `tcp://0.0.0.0:8000`.",
			},
			"restore_points": schema.ListAttribute{
				Computed: true, ElementType: types.StringType, MarkdownDescription: "Names of the restore points, newest first.",
			},
			"restore_point_details": schema.MapAttribute{
				Computed: true, ElementType: types.StringType,
				MarkdownDescription: "Time of each restore point, why it was taken, and the versions that have written its data, by its name.",
			},
			"rollout_plan": schema.SingleNestedAttribute{
				Computed: true, MarkdownDescription: "Planned or most recent change.",
				Attributes: map[string]schema.Attribute{
					"strategy": computedString("`create`, `in-place`, `rolling` if nothing stops, " +
						"`replace` if only the changed services stop, or `recreate` if the update takes a restore point."),
					"services": schema.MapAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: "What changes in each service."},
					"summary":  outcome.SummaryAttribute("#2: replace web 1.0.0 → 1.1.0 (minor); restart db; recreate, with downtime; changed: image"),
				},
			},
		},
	}
}

func overridesAttribute() schema.Attribute {
	return schema.MapNestedAttribute{
		Optional: true, MarkdownDescription: "What Compose can't say, by service.",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"skip":  schema.BoolAttribute{Optional: true, MarkdownDescription: "Run the stack without this service. Defaults to `false`."},
			"image": optionalString("Image that takes the place of the service's `image` and `build`."),
			"running": schema.BoolAttribute{
				Optional:            true,
				MarkdownDescription: "If `false`, this service [stays stopped](../guides/stack-commands.md#stop-one-service). Defaults to `true`.",
			},
			"on_unhealthy": argument.OnUnhealthyAttribute("`restart` if the service has the label `autoheal=true`"),
			"ignore": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Keys to leave out, such as `network_mode`, or paths of mounts in the container, such as `/var/run/docker.sock`.",
			},
			"early_clients": schema.BoolAttribute{Optional: true, MarkdownDescription: "Like `rollout.early_clients`, for this service alone."},
			"start_empty": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Paths in the container that may get an [empty volume](../guides/storage.md#a-path-gets-another-volume), " +
					"although they have data.",
			},
			"share_safe": optionalString(
				"Why [several instances](../guides/replicas.md#replicas-that-share-data) may write to all volumes and folders of the service. " +
					"Prefer `share_safe` in `volumes`."),
			"version": optionalString("Software version. Set it to accept a new major version. To upgrade the data of PostgreSQL, set `upgrade_to` instead."),
			"upgrade_to": schema.StringAttribute{
				Optional: true, MarkdownDescription: "Major version of PostgreSQL, such as `18`. When the image has it, the apply " +
					"[upgrades the data](../guides/upgrade-database.md).",
				Validators: []validator.String{stringvalidator.RegexMatches(regexp.MustCompile(`^[1-9]\d$`), `must be a major version, such as "18"`)},
			},
			"health": argument.HealthAttribute("the service's [own check](../guides/rollout-rules.md#health-checks)"),
			"page":   pageAttribute(),
			"config": schema.MapAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: "Additional Incus configuration."},
			"devices": schema.MapAttribute{
				Optional: true, ElementType: types.MapType{ElemType: types.StringType},
				MarkdownDescription: "Additional [Incus devices](../guides/networking.md#gpus-and-usb-devices).",
			},
		}},
	}
}

func servicesAttribute() schema.Attribute {
	fields := map[string]schema.Attribute{
		"id":       computedString("ID of the service's App, for the `upstreams` of other Apps."),
		"image":    computedString("Full name of the image."),
		"digest":   computedString("Digest of the image."),
		"version":  computedString("Software version. Null if unknown."),
		"instance": computedString("Name of the first instance."),
		"host":     computedString("Name that resolves to all its [replicas](../guides/replicas.md), on any node. If it is null, use `instance`."),
		"address":  computedString("IPv4 address of the first instance."),
		"status":   computedString("`running`, `completed`, or a [problem](../guides/rollout-rules.md#drift) such as `stopped`."),

		"home_address": computedString("IPv4 address on the [home network](../guides/networking.md#an-address-on-your-home-network). Null if it has none."),
		"mac_address":  computedString("MAC address on the home network, or else the one in the file. Null if it has neither."),
		"nodes": schema.ListAttribute{
			Computed: true, ElementType: types.StringType, MarkdownDescription: "Nodes of its replicas. Null on a single server.",
		},
		"port": schema.Int64Attribute{Computed: true, MarkdownDescription: "Lowest port that the file or the image exposes. Null for none."},
		"labels": schema.MapAttribute{
			Computed: true, ElementType: types.StringType,
			MarkdownDescription: "Labels, for example [for Traefik](../guides/domains.md#keep-traefik-and-its-labels). " +
				"A value from `secrets_wo` or an env file is null, " +
				"except for domains and the like in Traefik's labels.",
		},
	}
	return schema.MapNestedAttribute{
		Computed: true, MarkdownDescription: "Services, by their name in the Compose file.", NestedObject: schema.NestedAttributeObject{Attributes: fields},
	}
}
