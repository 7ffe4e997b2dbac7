package argument

import (
	"context"
	gopath "path"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// The defaults of a rollout.
const (
	defaultMinHealthyTime  = 10 * time.Second
	defaultHealthyDeadline = 5 * time.Minute
	defaultSettleTime      = 5 * time.Second
	defaultDrainTimeout    = 30 * time.Second
	defaultClientWait      = 30 * time.Second
	DefaultKeepSnapshots   = 1
	defaultKeepOldFor      = 7 * 24 * time.Hour
)

type rolloutModel struct {
	MinHealthyTime  types.String `tfsdk:"min_healthy_time"`
	HealthyDeadline types.String `tfsdk:"healthy_deadline"`
	SettleTime      types.String `tfsdk:"settle_time"`
	DrainTimeout    types.String `tfsdk:"drain_timeout"`
	MaxParallel     types.Int64  `tfsdk:"max_parallel"`
	AllowDowntime   types.Bool   `tfsdk:"allow_downtime"`
	KeepSnapshots   types.Int64  `tfsdk:"keep_snapshots"`
	KeepOldFor      types.String `tfsdk:"keep_old_for"`
	Rehearse        types.Bool   `tfsdk:"rehearse"`
	ClientWait      types.String `tfsdk:"client_wait"`
	KeepFailedData  types.Bool   `tfsdk:"keep_failed_data"`

	Discard      types.List `tfsdk:"discard"`
	Unrestored   types.List `tfsdk:"unrestored"`
	EarlyClients types.Bool `tfsdk:"early_clients"`
	AllowReindex types.Bool `tfsdk:"allow_reindex"`
}

// RolloutAttribute returns the schema of the argument "rollout". max_parallel, drain_timeout and keep_old_for exist only for resources with replicas.
func RolloutAttribute(replicas bool) schema.Attribute {
	// The defaults are stated on one page.
	description, defaults := "Rollout settings.", func(value string) string { return " Defaults to `" + value + "`." }
	if !replicas {
		description, defaults = "Rollout settings, with the [defaults of an App](../resources/app.md#nestedatt--rollout).", func(string) string { return "" }
	}
	attributes := map[string]schema.Attribute{
		"min_healthy_time": schema.StringAttribute{
			Optional: true, Validators: []validator.String{durationText{}},
			MarkdownDescription: "How long health checks must pass before traffic switches." + defaults("10s"),
		},
		"healthy_deadline": schema.StringAttribute{
			Optional: true, Validators: []validator.String{durationText{above: true}},
			MarkdownDescription: "Timeout for a new instance to become healthy. " +
				"A value that you set is a fixed limit. Without one, the provider starts with 5 minutes, waits longer while a migration seems to run, " +
				"and gives up earlier on an idle version that keeps failing; see [The deadline](../guides/rollout-rules.md#the-deadline).",
		},
		"settle_time": schema.StringAttribute{
			Optional: true, Validators: []validator.String{durationText{}},
			MarkdownDescription: "How long to monitor a new instance after traffic switches." + defaults("5s") +
				" If you set it, a failure in that time [also rolls back the data](../guides/rollout-rules.md#after-clients-are-let-in).",
		},
		"client_wait": schema.StringAttribute{
			Optional: true, Validators: []validator.String{durationText{}},
			MarkdownDescription: "How long [clients wait](../guides/rollout-rules.md#clients-wait) during a downtime, up to `2m`. `0s` refuses them." +
				defaults("30s"),
		},
		"allow_downtime": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "Allow updates that cause [downtime](../guides/rollout-rules.md#downtime)." + defaults("false"),
		},
		"rehearse": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "First start each new version [on a copy of the data](../guides/updates.md#try-it-on-a-copy-first)." + defaults("false"),
		},
		"keep_failed_data": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "Before a rollback, take a restore point of what the failed version has written." + defaults("true"),
		},
		"keep_snapshots": schema.Int64Attribute{
			Optional: true, Validators: []validator.Int64{int64validator.AtLeast(0)},
			MarkdownDescription: "Number of updates to another image whose [restore points](../guides/restore.md#restore-points) are kept, " +
				"besides the one from before each present image, which stays for a week." + defaults("1"),
		},
		"unrestored": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Places with a database that a new image may change although " +
				"[a rollback doesn't restore them](../guides/failed-updates.md#a-database-outside-the-restore-point), as the plan names them.",
		},
		"early_clients": schema.BoolAttribute{
			Optional: true,
			MarkdownDescription: "[Let clients reach a new version](../guides/rollout-rules.md#let-clients-in-sooner) although a rollback could " +
				"still remove their writes." + defaults("false"),
		},
		"discard": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Paths whose [contents an update may delete](../guides/apps.md#data-outside-volumes), " +
				"or `/` for the root disk of a system container, a virtual machine or an imported instance.",
		},
	}
	if replicas {
		attributes["keep_old_for"] = schema.StringAttribute{Optional: true, MarkdownDescription: "Retention of old data after a " +
			"[PostgreSQL major upgrade](../guides/postgres.md#upgrade-to-a-new-major-version). " +
			"Defaults to `168h`.", Validators: []validator.String{durationText{}}}
		attributes["allow_reindex"] = schema.BoolAttribute{
			Optional: true,
			MarkdownDescription: "Let a PostgreSQL cluster move to an image that [sorts text differently](../guides/upgrade-database.md#text-indexes), " +
				"and rebuild its indexes while it serves. Defaults to `false`.",
		}
		attributes["drain_timeout"] = DrainTimeoutAttribute()
		attributes["max_parallel"] = schema.Int64Attribute{Optional: true, MarkdownDescription: "Replicas to update at once. Defaults to `1`, or to all for per-node Apps.", Validators: []validator.Int64{int64validator.AtLeast(1)}}
	}
	return schema.SingleNestedAttribute{Optional: true, MarkdownDescription: description, Attributes: attributes}
}

// DrainTimeoutAttribute returns the schema of rollout.drain_timeout.
func DrainTimeoutAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true, Validators: []validator.String{durationText{}},
		MarkdownDescription: "Time for the open connections of an old replica to finish. Defaults to `30s`.",
	}
}

// Rollout reads the argument "rollout".
func (r *Reader) Rollout(ctx context.Context, object types.Object) plan.Policy {
	policy := plan.Policy{MinHealthyTime: defaultMinHealthyTime, HealthyDeadline: defaultHealthyDeadline, SettleTime: defaultSettleTime, DrainTimeout: defaultDrainTimeout, KeepSnapshots: DefaultKeepSnapshots, KeepOldFor: defaultKeepOldFor}
	policy.FollowsWork = true
	policy.ClientWait = defaultClientWait
	at := path.Root("rollout")
	if !r.IsObjectSet("rollout", object) {
		return policy
	}
	block, ok := r.rolloutFields(ctx, at, object)
	if !ok {
		return policy
	}
	policy.MinHealthyTime = r.Duration("rollout", block.MinHealthyTime, defaultMinHealthyTime)
	policy.HealthyDeadline = r.Duration("rollout", block.HealthyDeadline, defaultHealthyDeadline)
	policy.FollowsWork = block.HealthyDeadline.IsNull() || block.HealthyDeadline.IsUnknown()
	policy.SettleTime = r.Duration("rollout", block.SettleTime, defaultSettleTime)
	policy.HasSettleTime = !block.SettleTime.IsNull()
	policy.Accepted = plan.Accepted{
		Discard: r.discardedPaths(block.Discard), Unrestored: r.List("rollout", block.Unrestored),
		EarlyClients: r.Bool("rollout", block.EarlyClients, false), Reindex: r.Bool("rollout", block.AllowReindex, false),
	}
	policy.DrainTimeout = r.Duration("rollout", block.DrainTimeout, defaultDrainTimeout)
	policy.ClientWait = r.Duration("rollout", block.ClientWait, defaultClientWait)
	policy.KeepOldFor = r.Duration("rollout", block.KeepOldFor, defaultKeepOldFor)
	policy.MaxParallel = r.Number("rollout", block.MaxParallel)
	policy.AllowDowntime = r.Bool("rollout", block.AllowDowntime, false)
	policy.Rehearse = r.Bool("rollout", block.Rehearse, false)
	policy.DiscardsFailedData = !r.Bool("rollout", block.KeepFailedData, true)
	if !block.KeepSnapshots.IsNull() {
		policy.KeepSnapshots = r.Number("rollout", block.KeepSnapshots)
	}
	if policy.ClientWait > launcher.MaxWait {
		r.Refuse(at.AtName("client_wait"), "Wait too long", "client_wait is %s, but clients give up after two minutes. Set at most \"2m\".", policy.ClientWait)
	}
	if r.Known("rollout") && policy.HealthyDeadline <= policy.MinHealthyTime {
		r.Refuse(at.AtName("healthy_deadline"), "Deadline too short",
			"min_healthy_time (%s) must be shorter than healthy_deadline (%s). Increase healthy_deadline.", policy.MinHealthyTime, policy.HealthyDeadline)
	}
	return policy
}

// discardedPaths reads rollout.discard.
func (r *Reader) discardedPaths(list types.List) (paths []string) {
	for _, entry := range r.List("rollout", list) {
		if !gopath.IsAbs(entry) && r.Known("rollout") {
			r.Refuse(path.Root("rollout").AtName("discard"), "Invalid path", "%q in rollout.discard is not an absolute path in the instance.", entry)
		}
		paths = append(paths, gopath.Clean(entry))
	}
	return paths
}

// rolloutFields reads the "rollout" argument into a struct. Fields missing from the resource's schema are null.
func (r *Reader) rolloutFields(ctx context.Context, at path.Path, object types.Object) (rolloutModel, bool) {
	var block rolloutModel
	kinds := RolloutAttribute(true).GetType().(types.ObjectType).AttrTypes
	values := object.Attributes()
	for name, kind := range kinds {
		if values[name] == nil {
			values[name], _ = kind.ValueFromTerraform(ctx, tftypes.NewValue(kind.TerraformType(ctx), nil)) // can't fail for null
		}
	}

	ok := r.DecodeFields(ctx, at, types.ObjectValueMust(kinds, values), &block)
	return block, ok
}

// PackedClientWait returns rollout.client_wait from the result of Pack.
func PackedClientWait(packed string) time.Duration {
	var (
		rollout map[string]tftypes.Value
		text    string
	)
	all, _ := Unpack(packed, tftypes.DynamicPseudoType) // it is empty if the arguments were too large to store
	if written, has := all["rollout"]; has && written.As(&rollout) == nil && rollout["client_wait"].Type() != nil {
		_ = rollout["client_wait"].As(&text) // it stays empty for null
	}

	if wait, err := time.ParseDuration(text); err == nil {
		return wait
	}
	return defaultClientWait
}
