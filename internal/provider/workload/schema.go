package workload

import (
	"context"
	"maps"
	"regexp"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// NotEmpty refuses an empty string.
var NotEmpty = []validator.String{stringvalidator.LengthAtLeast(1)}

var (
	userPattern   = regexp.MustCompile(`^\w[\w.@$-]*(:\w[\w.@$-]*)?$`)
	absolutePath  = regexp.MustCompile(`^/`)
	signalPattern = regexp.MustCompile(`^SIG[A-Z0-9]+([+-][0-9]+)?$`)
)

// Attributes returns the common schema attributes merged with the given resource-specific ones.
func (r *Resource) Attributes(ctx context.Context, own map[string]schema.Attribute) map[string]schema.Attribute {
	all := map[string]schema.Attribute{
		"description": schema.StringAttribute{Optional: true, MarkdownDescription: "Instance description. Updated in place."},
		"version": schema.StringAttribute{
			Optional: true, Computed: true,
			MarkdownDescription: "Software version. Defaults to the version in `image`.",
			Validators:          NotEmpty,
		},
		"config": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Additional Incus configuration, such as `security.nesting`. Only `user.*` and `boot.*` keys are updated in place.",
		},
		"profiles": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Incus profiles, in order. Defaults to `[\"default\"]`.",
		},
		"command": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Overrides the container image's entrypoint and command.",
			Validators:          []validator.List{listvalidator.SizeAtLeast(1)},
		},
		"args": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Overrides the container image's command, and keeps its entrypoint. If `command` or the App type sets a command, " +
				"`args` is appended to it.",
		},
		"init": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "Whether a [small init](../guides/images.md#process-1) runs as process 1 of a container image. Defaults to `false`.",
		},
		"stdin_open": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "Whether the program of a container image reads from `incus console`. Defaults to `false`: its input is empty.",
		},
		"extra_hosts": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Additional entries in `/etc/hosts` of a container image, such as `nas:192.0.2.7`. " +
				"The address `host-gateway` stands for the Incus server.",
		},
		"tmpfs": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Folders in memory, such as `/tmp` or `/cache:size=64m`. The options are `size`, `mode`, `uid` and `gid`.",
		},
		"shm_size": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Size of `/dev/shm`, such as `256m` or `1GiB`. Defaults to `64m` for container images.",
		},
		"user": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Overrides the container image's user: `USER` or `USER:GROUP`, by name or number.",
			Validators:          []validator.String{stringvalidator.RegexMatches(userPattern, `must be USER or USER:GROUP, such as "www-data" or "1000:1000"`)},
		},
		"working_dir": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Overrides the container image's working directory.",
			Validators:          []validator.String{stringvalidator.RegexMatches(absolutePath, "must be an absolute path")},
		},
		"stop_signal": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Stop signal for container images. Defaults to the App type's signal, then the image's signal, then `SIGTERM`.",
			Validators:          []validator.String{stringvalidator.RegexMatches(signalPattern, "must be the name of a signal, such as \"SIGINT\"")},
		},
		"devices": argument.DevicesAttribute(),
		"ports":   argument.PortsAttribute(),
		"network": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Incus network of `eth0`. Defaults to the network in `profiles`.",
			Validators:          NotEmpty,
		},
		"storage_pool": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Storage pool of the root disk. Defaults to the profiles' pool.",
			Validators:          NotEmpty,
		},
		"backup":            argument.BackupAttribute(),
		"backup_drill":      argument.DrillAttribute(),
		"sandbox":           argument.SandboxAttribute(),
		onDestroy:           OnDestroyAttribute(),
		"on_failure":        OnFailureAttribute(),
		renamedFrom:         RenamedFromAttribute(),
		"restore_point":     restorePointAttribute(),
		"running":           argument.RunningAttribute(),
		"restart":           argument.RestartAttribute(),
		"on_unhealthy":      argument.OnUnhealthyAttribute("`ignore`"),
		"stop_timeout":      argument.StopTimeoutAttribute(),
		"timeouts":          TimeoutsAttribute(ctx),
		"id":                schema.StringAttribute{Computed: true, MarkdownDescription: "`<project>/<name>`."},
		"image_fingerprint": schema.StringAttribute{Computed: true, MarkdownDescription: "Image fingerprint."},
		"rollout_plan":      outcome.PlanAttribute(),
	}
	maps.Copy(all, argument.FollowAttributes())
	maps.Copy(all, own)
	return all
}

// TimeoutsAttribute returns the schema of the argument "timeouts".
func TimeoutsAttribute(ctx context.Context) schema.Attribute {
	attribute := timeouts.Attributes(ctx, timeouts.Opts{
		Create: true, Read: true, Update: true, Delete: true,
		CreateDescription: "Creation timeout. Defaults to `20m`, plus the time for downloading images.",
		ReadDescription:   "Refresh timeout. Defaults to `2m`.",
		UpdateDescription: "Update timeout. Defaults to `60m`.",
		DeleteDescription: "Deletion timeout. Defaults to `10m`.",
	}).(schema.SingleNestedAttribute)
	attribute.MarkdownDescription = "Timeouts of Terraform operations."
	return attribute
}

// OnFailureAttribute returns the schema of the argument on_failure.
func OnFailureAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional:            true,
		MarkdownDescription: "If creation fails: `undo` deletes the instances (default), `keep` leaves them for debugging.",
		Validators:          []validator.String{stringvalidator.OneOf(string(plan.Undo), string(plan.Keep))},
	}
}
