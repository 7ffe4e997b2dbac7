package backup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/source"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// listModel is the state of the data source homelabops_backups. NewDataSource describes its attributes.
type listModel struct {
	Backup  string                 `tfsdk:"backup"`
	Name    types.String           `tfsdk:"name"`
	Backups []snapshotModel        `tfsdk:"backups"`
	Status  map[string]statusModel `tfsdk:"status"`
	Data    []dataItemModel        `tfsdk:"data"`
}

// dataItemModel is one element of the attribute "data": a mounted volume or folder, and whether it is backed up.
type dataItemModel struct {
	Name        string       `tfsdk:"name"`
	Kind        string       `tfsdk:"kind"`
	Source      string       `tfsdk:"source"`
	LastSuccess types.String `tfsdk:"last_success"`
	Reason      types.String `tfsdk:"reason"`
	Excluded    []string     `tfsdk:"excluded"`
}

// snapshotModel is one element of the attribute "backups": a snapshot in the restic repository.
type snapshotModel struct {
	ID           string            `tfsdk:"id"`
	RestorePoint string            `tfsdk:"restore_point"`
	Name         string            `tfsdk:"name"`
	Time         types.String      `tfsdk:"time"`
	Size         int64             `tfsdk:"size"`
	Added        int64             `tfsdk:"added"`
	Versions     map[string]string `tfsdk:"versions"`
	Outcome      string            `tfsdk:"outcome"`
}

// statusModel is one element of the attribute "status": the results of the latest runs for one workload. A drill is a test restore.
type statusModel struct {
	LastRun     types.String `tfsdk:"last_run"`
	LastSuccess types.String `tfsdk:"last_success"`
	LastDrill   types.String `tfsdk:"last_drill"`
	Error       types.String `tfsdk:"error"`
	Pause       string       `tfsdk:"pause"`
}

// NewDataSource returns the data source homelabops_backups.
func NewDataSource() datasource.DataSource {
	text := func(description string) schema.Attribute {
		return schema.StringAttribute{Computed: true, MarkdownDescription: description}
	}
	return source.New(source.Source{Name: "backups", Attempted: "list the backups", Read: readBackups, Schema: schema.Schema{
		MarkdownDescription: "Lists the backups in a repository, how the last runs ended, and which data has no backup. Times are in RFC 3339 format.",
		Attributes: map[string]schema.Attribute{
			"backup": schema.StringAttribute{Required: true, MarkdownDescription: "`id` of a `homelabops_backup`."},
			"name":   schema.StringAttribute{Optional: true, MarkdownDescription: "List only this stack, App or instance."},
			"backups": schema.ListNestedAttribute{
				Computed: true, MarkdownDescription: "Backups, newest first. Null, with a warning, if the repository can't be read.",
				NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
					"id":            text("ID for `backup.restore` and for restic."),
					"restore_point": text("Value for `restore_point`."),
					"name":          text("Name of the stack, App or instance."),
					"time":          text("Moment of its data."),
					"size":          schema.Int64Attribute{Computed: true, MarkdownDescription: "Size of its files, in bytes."},
					"added":         schema.Int64Attribute{Computed: true, MarkdownDescription: "Bytes that it has added to the repository."},
					"versions":      schema.MapAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: "Known versions, by App."},
					"outcome": text("`complete`; `incomplete` if restic could not read all files; `unverified` if its tags were removed. " +
						"An incomplete backup is never restored, and an unverified one only by its ID."),
				}},
			},
			"data": schema.ListNestedAttribute{
				Computed: true, MarkdownDescription: "Each volume and each folder of the server that a stack, an App or an instance of the project mounts.",
				NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
					"name":         text("Name of the stack, App or instance."),
					"kind":         text("`volume` or `folder`."),
					"source":       text("Name of the volume in Incus, or path on the server."),
					"last_success": text("Time of the last good backup that has it. Null for none."),
					"reason":       text("Why it has no backup here. Null if it has one."),
					"excluded":     schema.ListAttribute{Computed: true, ElementType: types.StringType, MarkdownDescription: "Patterns left out of it."},
				}},
			},
			"status": schema.MapNestedAttribute{
				Computed: true, MarkdownDescription: "What the agents on this server have done, by name.",
				NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
					"last_run":     text("Start of the last backup."),
					"last_success": text("Time of the last good backup. Null for none."),
					"last_drill":   text("When the last drill passed. Null for never."),
					"error":        text("Why the last backup failed. Null if it succeeded."),
					"pause":        text("How long the last backup froze the instances."),
				}},
			},
		},
	}})
}

// timeValue formats a time as RFC 3339. It returns null for the zero time.
func timeValue(at time.Time) types.String {
	if at.IsZero() {
		return types.StringNull()
	}
	return types.StringValue(at.UTC().Format(time.RFC3339))
}

// readBackups reads the data source. Its information comes from the agents of the homelabops_backup, which are the instances that run restic.
func readBackups(ctx context.Context, c *connection.Connection, config tfsdk.Config) (any, diag.Diagnostics) {
	var m listModel
	diags := config.Get(ctx, &m)
	name := strings.TrimPrefix(m.Backup, c.Project+"/") // of the homelabops_backup resource; m.Name, in contrast, selects a workload
	agents, err := backup.FindAgents(ctx, c.Engine.PointStore(), name)
	if err != nil {
		return nil, append(diags, c.Diagnose(ctx, fmt.Sprintf("read backup %q", name), err))
	}

	// An owner is the stack, the App or the instance whose data is backed up.
	isWanted := func(owner string) bool { return m.Name.IsNull() || owner == m.Name.ValueString() }
	m.Status = map[string]statusModel{}
	for owner, s := range agents.Statuses() {
		if isWanted(owner) {
			m.Status[owner] = statusModel{
				LastRun: timeValue(s.Began), LastSuccess: timeValue(s.LastSuccess), LastDrill: timeValue(agents.LastDrill(owner)),
				Error: outcome.Text(s.Error), Pause: s.Pause.Round(time.Millisecond).String(),
			}
		}
	}

	items, err := backup.Coverage(ctx, c.Engine.PointStore(), name) // each mounted volume or folder, and whether it is backed up
	if err != nil {
		return nil, append(diags, c.Diagnose(ctx, fmt.Sprintf("read the data of backup %q", name), err))
	}
	m.Data = []dataItemModel{}
	for _, item := range items {
		element := dataItemModel{
			Name: item.Owner, Kind: item.Kind, Source: item.Source,
			LastSuccess: timeValue(item.LastSuccess), Reason: outcome.Text(item.Reason), Excluded: append([]string{}, item.Excluded...),
		}
		if isWanted(item.Owner) {
			m.Data = append(m.Data, element)
		}
	}

	snapshots, err := agents.List(ctx)
	if err != nil { // only warn, because an error would block the apply that repairs the agent
		diags.AddWarning("Backups are not available", fmt.Sprintf("Backup %q: %s", name, outcome.Cause(err)))
		return &m, diags
	}

	m.Backups = []snapshotModel{}
	for _, s := range snapshots {
		element := snapshotModel{
			ID: s.ID, RestorePoint: app.BackupPoint(s.ID), Name: s.Owner, Time: timeValue(s.Time),
			Size: s.Size, Added: s.Added, Versions: s.Versions, Outcome: s.Outcome(),
		}
		if isWanted(s.Owner) {
			m.Backups = append(m.Backups, element)
		}
	}
	return &m, diags
}
