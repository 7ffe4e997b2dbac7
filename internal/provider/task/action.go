package task

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/action"
	"github.com/hashicorp/terraform-plugin-framework/action/schema"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
)

// Actions returns the constructors of the provider's Terraform actions.
func Actions() []func() action.Action {
	return []func() action.Action{newRestartAction, newBackupAction, newSwitchoverAction, newRunAction}
}

// taskAction exposes one task as a Terraform action.
type taskAction struct {
	name       string
	errorTitle string // the summary of the diagnostic if run fails
	schema     schema.Schema
	// run performs the task and adds warnings to its last argument. It returns lines that describe the result, which are shown even if it also
	// returns an error.
	run func(context.Context, Runner, tfsdk.Config, *diag.Diagnostics) ([]string, error)

	connection *connection.Connection
}

var _ action.ActionWithConfigure = (*taskAction)(nil)

// Metadata implements action.Action.
func (a *taskAction) Metadata(_ context.Context, req action.MetadataRequest, resp *action.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + a.name
}

// Schema implements action.Action.
func (a *taskAction) Schema(_ context.Context, _ action.SchemaRequest, resp *action.SchemaResponse) {
	resp.Schema = a.schema
}

// Configure implements action.ActionWithConfigure.
func (a *taskAction) Configure(_ context.Context, req action.ConfigureRequest, resp *action.ConfigureResponse) {
	a.connection, resp.Diagnostics = connection.Of(req.ProviderData)
}

// Invoke implements action.Action. Its messages end up in the log of a remote Terraform run, so it redacts secrets as an apply does.
func (a *taskAction) Invoke(ctx context.Context, req action.InvokeRequest, resp *action.InvokeResponse) {
	if !a.connection.Known() {
		resp.Diagnostics.Append(connection.NotKnown("run the action"))
		return
	}

	secrets := &mask.Mask{}
	progress := func(line string) { resp.SendProgress(action.InvokeProgressEvent{Message: secrets.Message(line)}) }
	var warnings diag.Diagnostics
	lines, err := a.run(secrets.In(ctx), NewRunner(a.connection, progress), req.Config, &warnings)

	for _, line := range lines {
		progress(line)
	}
	for _, w := range warnings {
		resp.Diagnostics.AddWarning(w.Summary(), secrets.Message(w.Detail()))
	}
	if err != nil {
		resp.Diagnostics.AddError(a.errorTitle, secrets.Message(sentence.Of(err)))
	}
}

// readConfig decodes the configuration of an action into model.
func readConfig(ctx context.Context, config tfsdk.Config, model any) error {
	if invalid := config.Get(ctx, model).Errors(); len(invalid) > 0 {
		return fmt.Errorf("the configuration of the action is not valid: %s", invalid[0].Detail())
	}
	return nil
}

func newRestartAction() action.Action {
	run := func(ctx context.Context, r Runner, config tfsdk.Config, warnings *diag.Diagnostics) ([]string, error) {
		var m struct {
			Name     string   `tfsdk:"name"`
			Services []string `tfsdk:"services"`
		}
		if err := readConfig(ctx, config, &m); err != nil {
			return nil, err
		}

		result, err := r.Restart(ctx, m.Name, m.Services)
		warnings.Append(outcome.Warnings("Restart of", m.Name, result.Warnings)...)
		if err != nil {
			return nil, err
		}
		return []string{RestartText(result)}, nil
	}

	return &taskAction{name: "restart", errorTitle: "Restart failed", run: run, schema: schema.Schema{
		MarkdownDescription: "Restarts a stack, an App or an instance, and waits until it is healthy.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{Required: true, MarkdownDescription: "Name of the stack, the App or the instance."},
			"services": schema.ListAttribute{
				Optional: true, ElementType: types.StringType, MarkdownDescription: "Services of the stack. Defaults to all that should run.",
			},
		},
	}}
}

func newBackupAction() action.Action {
	run := func(ctx context.Context, r Runner, config tfsdk.Config, _ *diag.Diagnostics) (lines []string, err error) {
		var m struct {
			Name types.String `tfsdk:"name"`
		}
		if err := readConfig(ctx, config, &m); err != nil {
			return nil, err
		}

		made, err := r.BackUp(ctx, m.Name.ValueString())
		for _, b := range made {
			lines = append(lines, b.String())
		}
		return lines, err
	}

	return &taskAction{name: "backup", errorTitle: "Backup failed", run: run, schema: schema.Schema{
		MarkdownDescription: "Makes a backup now, and reports its ID.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{
				Optional: true, MarkdownDescription: "Name of the stack, the App or the instance. Defaults to all that have the argument `backup`.",
			},
		},
	}}
}

func newSwitchoverAction() action.Action {
	run := func(ctx context.Context, r Runner, config tfsdk.Config, _ *diag.Diagnostics) ([]string, error) {
		var m struct {
			Name  string       `tfsdk:"name"`
			To    types.String `tfsdk:"to"`
			Force types.Bool   `tfsdk:"force"`
		}
		if err := readConfig(ctx, config, &m); err != nil {
			return nil, err
		}

		result, err := r.Switchover(ctx, m.Name, m.To.ValueString(), m.Force.ValueBool())
		if err != nil {
			return nil, err
		}
		return []string{SwitchoverText(result)}, nil
	}

	return &taskAction{name: "switchover", errorTitle: "Switchover failed", run: run, schema: schema.Schema{
		MarkdownDescription: "Moves the primary of a `postgres` App, or the leader of an `etcd` App, to another member.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{Required: true, MarkdownDescription: "Name of the App."},
			"to":   schema.StringAttribute{Optional: true, MarkdownDescription: "Node or instance of the new primary. Defaults to any standby that is ready."},
			"force": schema.BoolAttribute{
				Optional: true,
				MarkdownDescription: "Whether to promote the standby with the latest data if a `postgres` App can't elect a primary. Writes that " +
					"only other members have are then missing, and stay in those members' volumes. A primary that works is not changed.",
			},
		},
	}}
}
