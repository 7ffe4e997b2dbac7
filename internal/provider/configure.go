package provider

import (
	"cmp"
	"context"
	"os"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-log/tflog"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/connect"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ValidateConfig implements provider.ProviderWithValidateConfig. It reads no files, so that `terraform validate` works without credentials.
func (p *Provider) ValidateConfig(ctx context.Context, req provider.ValidateConfigRequest, resp *provider.ValidateConfigResponse) {
	var m model
	resp.Diagnostics.Append(req.Config.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	_, diags := newSettings(m)
	resp.Diagnostics.Append(diags...)
	if err := incus.CheckAddress(m.Address.ValueString()); err != nil {
		resp.Diagnostics.AddAttributeError(path.Root("address"), "Invalid provider configuration", sentence.Of(err))
	}
	_, diags = imageRemotes(ctx, m.ImageRemotes, func(text string) (string, error) { return text, nil })
	resp.Diagnostics.Append(diags...)
}

// Configure implements provider.Provider. It doesn't connect to the server yet.
func (p *Provider) Configure(ctx context.Context, req provider.ConfigureRequest, resp *provider.ConfigureResponse) {
	var m model
	resp.Diagnostics.Append(req.Config.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	c, diags := p.connect(ctx, m)
	resp.Diagnostics.Append(diags...)
	if resp.Diagnostics.HasError() {
		return
	}
	resp.ResourceData, resp.DataSourceData = c, c
	resp.ActionData = c
}

// connect creates the client and the engine that all resources share. It sends no requests.
func (p *Provider) connect(ctx context.Context, m model) (*connection.Connection, diag.Diagnostics) {
	s, diags := newSettings(m)
	if diags.HasError() {
		return nil, diags
	}
	if len(s.unknown) > 0 {
		tflog.Info(ctx, "provider configuration has unknown values", map[string]any{"attributes": s.unknown})
		remotes, _ := imageRemotes(ctx, m.ImageRemotes, connect.PEM) // plans compare the names of images; errors are reported when all values are known
		return &connection.Connection{Remotes: remotes}, diags
	}
	remotes, found := imageRemotes(ctx, m.ImageRemotes, connect.PEM)
	diags.Append(found...)
	config := incus.Config{UserAgent: "terraform-provider-homelabops/" + p.options.Version, Transport: p.options.Transport, Logger: logRequest}
	engine := &rollout.Engine{Types: runnable{p.types}, Clock: p.options.Clock, Log: logRollout, Remotes: remotes, TrustsImages: m.TrustImages.ValueBool()}
	client, invalid := s.Open(config, engine)
	for _, one := range invalid {
		if one.Setting == "" {
			diags.AddError("Invalid provider configuration", sentence.Of(one.Err))
		} else {
			diags.AddAttributeError(path.Root(one.Setting), "Invalid "+one.Setting, sentence.Of(one.Err))
		}
	}
	if diags.HasError() {
		return nil, diags
	}
	if p.options.Registries != nil {
		engine.Registry = registry.New(p.options.Registries, config.UserAgent, p.options.Clock)
		engine.Registry.Cache = p.options.Manifests
	}
	engine.Clock = retry.Rereading{Clock: engine.Clock} // after Open, because the renewal of a lock outdates nothing
	reader := *engine
	reader.Incus, reader.States = client.Cached(p.options.Clock.Now), inventory.AllStates
	return &connection.Connection{
		Client: client, Engine: engine, Reader: &reader, Types: p.types, Project: client.Project(), Remotes: remotes,
		ManagerGroup: cmp.Or(s.managerGroup, fleet.DefaultManagerGroup), Drained: s.drained, Claims: &connection.Claims{},
		ChecksHealth: domain.IsTrue(os.Getenv(environmentPrefix + "CHECK_HEALTH")), RepeatsNotes: domain.IsTrue(os.Getenv(environmentPrefix + "REPEAT_NOTES")),
		DescribesUpdates: domain.IsTrue(os.Getenv(domain.DescribeVariable)),
	}, diags
}

func logRequest(ctx context.Context, message string, fields map[string]any) {
	message, fields = maskLog(ctx, message, fields)
	tflog.Debug(ctx, message, fields)
}

// logRollout logs a message from the engine. It uses a tflog subsystem to omit the framework's fields, such as the request ID.
func logRollout(ctx context.Context, message string, fields map[string]any) {
	const subsystem = "rollout"
	write := tflog.SubsystemInfo
	if fields[rollout.LogSkipped] != nil {
		write = tflog.SubsystemDebug
	}
	message, fields = maskLog(ctx, message, fields)
	reportStep(rollout.LogPrefix(ctx), message, fields)
	delete(fields, domain.LogStep)
	delete(fields, domain.LogProgress)
	write(tflog.NewSubsystem(ctx, subsystem), subsystem, rollout.LogPrefix(ctx)+message, fields)
}

// maskLog masks the secrets in a line of the log and its fields.
func maskLog(ctx context.Context, message string, fields map[string]any) (string, map[string]any) {
	m := mask.Of(ctx)
	masked := map[string]any{}
	for key, value := range fields {
		if text, is := value.(string); is {
			value = m.Message(text)
		}
		masked[key] = value
	}
	return m.Message(message), masked
}
