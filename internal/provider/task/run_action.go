package task

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/hashicorp/terraform-plugin-framework/action"
	"github.com/hashicorp/terraform-plugin-framework/action/schema"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

type runArguments struct {
	Name        string            `tfsdk:"name"`
	Service     types.String      `tfsdk:"service"`
	Command     []string          `tfsdk:"command"`
	Entrypoint  []string          `tfsdk:"entrypoint"`
	Environment map[string]string `tfsdk:"environment"`
	User        types.String      `tfsdk:"user"`
	WorkingDir  types.String      `tfsdk:"working_dir"`
	Force       types.Bool        `tfsdk:"force"`
}

func newRunAction() action.Action {
	texts := func(description string) schema.ListAttribute {
		return schema.ListAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: description}
	}
	return &taskAction{name: "run", errorTitle: "Run failed", run: invokeRun, schema: schema.Schema{
		MarkdownDescription: "Runs a job, or a command with the image, variables and volumes of a service or an App, and reports its last output.",
		Attributes: map[string]schema.Attribute{
			"name":        schema.StringAttribute{Required: true, MarkdownDescription: "Name of the stack or the App."},
			"service":     schema.StringAttribute{Optional: true, MarkdownDescription: "Service or job of the stack."},
			"command":     texts("Command, which is passed to the entrypoint as arguments. Defaults to the command of the job, the service or the App."),
			"entrypoint":  texts("Replaces the entrypoint. An empty list removes it."),
			"environment": schema.MapAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: "Additional variables."},
			"user":        schema.StringAttribute{Optional: true, MarkdownDescription: "`USER` or `USER:GROUP`, by name or number."},
			"working_dir": schema.StringAttribute{Optional: true, MarkdownDescription: "Working directory of the command."},
			"force":       schema.BoolAttribute{Optional: true, MarkdownDescription: "Whether the command may get the data of a running database."},
		},
	}}
}

func invokeRun(ctx context.Context, r Runner, config tfsdk.Config, _ *diag.Diagnostics) (lines []string, err error) {
	var m runArguments
	if err := readConfig(ctx, config, &m); err != nil {
		return nil, err
	}
	if m.Entrypoint != nil && len(m.Entrypoint)+len(m.Command) == 0 {
		return nil, errors.New("entrypoint is empty, and there is no command. Set one of the two")
	}
	mask.Of(ctx).Variables(m.Environment)

	status, err := r.Run(ctx, Run{
		Name: m.Name, Service: m.Service.ValueString(), Command: m.Command, Entrypoint: m.Entrypoint, Variables: m.Environment,
		User: m.User.ValueString(), Dir: m.WorkingDir.ValueString(),
		Confirm: func(warning string) error {
			if m.Force.ValueBool() {
				return nil
			}
			return fmt.Errorf("%s. Stop the database with running = false, or set force = true", warning)
		},
		Attach: func(ctx context.Context, e Execution) (int, error) {
			var output lastBytes
			status, err := r.Client.AttachInstance(ctx, e.Instance, e.Post, incus.Console{In: strings.NewReader(""), Out: &output, Err: &output})
			if quoted := r.quote(ctx, e.Original, output.String()); quoted != "" {
				lines = append(lines, quoted)
			}
			if errors.Is(err, incus.ErrCommandNotFound) && status != 0 { // the launcher has said why
				err = nil
			}
			return status, err
		},
	})
	if err == nil && status != 0 {
		err = fmt.Errorf("the command has ended with status %d", status)
	}
	return lines, err
}

// quote prepares the output of a command for Terraform's log, in which no secret of the original instance may appear.
func (r Runner) quote(ctx context.Context, original incus.Instance, output string) string {
	if app.StackOf(original.Config) != "" {
		stack.HideSecrets(ctx, r.Connection)
	} else if observed, err := r.Engine.Observe(ctx, original.Config[app.KeyApp], inventory.App{}); err == nil {
		_, _ = r.deployedConfig(ctx, observed) // it tells the mask how to find the secrets; after a failure, the output is withheld
	}
	return instance.Excerpt(ctx, original.Name, output)
}

// lastBytes keeps the end of a command's output and error output.
type lastBytes struct {
	mu    sync.Mutex
	data  []byte
	isCut bool
}

func (l *lastBytes) Write(data []byte) (int, error) {
	const size = 128 << 10
	l.mu.Lock()
	defer l.mu.Unlock()
	l.data = append(l.data, data...)
	if excess := len(l.data) - size; excess > 0 {
		l.data, l.isCut = l.data[excess:], true
	}
	return len(data), nil
}

// String leaves out a line whose beginning is lost, because it could have a part of a secret.
func (l *lastBytes) String() string {
	if _, rest, _ := bytes.Cut(l.data, []byte("\n")); l.isCut {
		return string(rest)
	}
	return string(l.data)
}
