package argument

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file defines and reads the argument "backup" of a workload, and defines two related computed attributes. A drill is a trial restore of the latest
// backup. It runs in a sandbox, which is a temporary, isolated copy of the workload.

type backupModel struct {
	To         types.String `tfsdk:"to"`
	Restore    types.String `tfsdk:"restore"`
	From       types.String `tfsdk:"from"`
	MaxPause   types.String `tfsdk:"max_pause"`
	DrillEvery types.String `tfsdk:"drill_every"`

	AlsoTo        types.List   `tfsdk:"also_to"`
	Folders       types.List   `tfsdk:"folders"`
	Exclude       types.List   `tfsdk:"exclude"`
	ExcludeCaches types.Bool   `tfsdk:"exclude_caches"`
	DrillSees     types.List   `tfsdk:"drill_sees"`
	AcceptDamage  types.String `tfsdk:"accept_damage"`
	PinImages     types.Bool   `tfsdk:"pin_images"`
}

var idPattern = regexp.MustCompile(`^[0-9a-f]{8,64}$`)

// BackupAttribute returns the schema of the argument "backup".
func BackupAttribute() schema.Attribute {
	list := func(description string) schema.Attribute {
		return schema.ListAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: description}
	}
	return schema.SingleNestedAttribute{
		Optional: true, MarkdownDescription: "[Backups](../guides/backup.md) of the data. Updated in place.",
		Attributes: map[string]schema.Attribute{
			"to": schema.StringAttribute{Required: true, MarkdownDescription: "`id` of a `homelabops_backup`."},
			"restore": schema.StringAttribute{
				Optional: true, MarkdownDescription: "What to start with if the volumes don't exist: `latest`, the ID of a backup, or `none`. " +
					"An App of the type `postgres` also takes a [moment](../guides/point-in-time.md), such as `" + app.MomentExample + "`.",
			},
			"from": schema.StringAttribute{Optional: true, MarkdownDescription: "Name whose backups are restored. Defaults to `name`."},
			"max_pause": schema.StringAttribute{
				Optional: true, Validators: []validator.String{durationText{above: true}}, // a duration above zero
				MarkdownDescription: "How long a backup may freeze the instances. Defaults to `1m`. Required in a `dir` pool.",
			},
			"drill_every": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "Interval of [drills](../guides/backup.md#drill-a-restore), such as `30d`.",
			},
			"drill_sees": list("Folders of the server that a drill sees live and read-only. Other folders come from the backup, or are empty."),
			"also_to":    list("`id` of each further `homelabops_backup`. Restores and drills use only `to`."),
			"folders": list("Folders of the server to include in the backup, and shares such as `nas:/photos` or `//nas/scans`. " +
				"This resource must mount each share, and each folder or a folder inside it."),
			"exclude": list("What to leave out: volumes such as `cache`, folders and shares such as `/mnt/films`, and patterns such as `data/thumbs/**`. " +
				"Each writable folder, share and external volume must be here or in `folders`."),
			"exclude_caches": schema.BoolAttribute{
				Optional: true, MarkdownDescription: "Leave out the content of folders with a `CACHEDIR.TAG`. Defaults to `false`.",
			},
			"accept_damage": schema.StringAttribute{
				Optional: true, MarkdownDescription: "ID of a backup to restore although some of its files are damaged.",
				Validators: []validator.String{stringvalidator.RegexMatches(idPattern, "must be the ID of a backup")},
			},
			"pin_images": schema.BoolAttribute{
				Optional: true, MarkdownDescription: "Start restored data with the builds of the backup's time, even if a tag has moved. Defaults to `true`.",
			},
		},
	}
}

// DrillAttribute returns the schema of the attribute "backup_drill".
func DrillAttribute() schema.Attribute {
	return schema.StringAttribute{Computed: true, MarkdownDescription: "With `backup.drill_every`: `waiting` for a backup, `due`, `passed`, or `failed`."}
}

// SandboxAttribute returns the schema of the attribute "sandbox".
func SandboxAttribute() schema.Attribute {
	return schema.StringAttribute{Computed: true, MarkdownDescription: "[Sandbox](../guides/updates.md#what-a-sandbox-has) " +
		"that a killed apply has left. Null for none."}
}

// Backup reads and validates the argument "backup". It returns the zero Policy if the argument is null or unknown. Errors are collected in r.
func (r *Reader) Backup(ctx context.Context, object types.Object) (p recovery.Policy) {
	var m backupModel
	at := path.Root("backup")
	if !r.IsObjectSet("backup", object) || !r.DecodeFields(ctx, at, object, &m) {
		return p
	}

	p.To = r.Text("backup", m.To)
	p.Restore = r.Text("backup", m.Restore)
	p.From = r.Text("backup", m.From)
	if project, name, hasProject := strings.Cut(p.To, "/"); hasProject { // an id is "<project>/<name>"
		p.Project, p.To = project, name
	}
	if IsSet(m.To) && app.CheckName(p.To) != nil {
		r.Refuse(at.AtName("to"), "Invalid backup", "%s is not the id of a homelabops_backup.", m.To)
	}
	if _, err := backup.ParseChoice(p.Restore); IsSet(m.Restore) && p.Restore != recovery.None && err != nil {
		text := `it must be "latest", "none" or the ID of a backup. The type postgres also takes a moment`
		if app.IsMoment(p.Restore) {
			text = err.Error()
		}
		r.Refuse(at.AtName("restore"), "Invalid backup", "%s.", text)
	}
	if IsSet(m.From) && (app.CheckName(p.From) != nil || m.Restore.IsNull()) {
		r.Refuse(at.AtName("from"), "Invalid backup", "from needs the name of a stack, an App or an instance, and the argument restore.")
	}

	p.MaxPause, p.DrillEvery = r.Duration("backup", m.MaxPause, 0), ParseInterval(r.Text("backup", m.DrillEvery))
	if IsSet(m.DrillEvery) && p.DrillEvery <= 0 {
		r.Refuse(at.AtName("drill_every"), "Invalid backup", `%s is not an interval such as "30d" or "12h".`, m.DrillEvery)
	}

	p.AcceptDamage = r.Text("backup", m.AcceptDamage)
	p.UsesCurrentBuilds = !r.Bool("backup", m.PinImages, true) // pin_images defaults to true
	r.readBackupScope(m, &p)                                   // the remaining fields, such as folders and exclude
	return p
}

// ParseInterval parses a Go duration such as "12h", or a number of days such as "30d". It returns 0 for any other text.
func ParseInterval(text string) time.Duration {
	if digits, is := strings.CutSuffix(text, "d"); is {
		const dayBits = 15 // at most 32767 days, which fit into a time.Duration
		if days, err := strconv.ParseUint(digits, 10, dayBits); err == nil {
			return time.Duration(days) * 24 * time.Hour
		}
	}
	interval, _ := time.ParseDuration(text)
	return interval
}
