package provider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-log/tflog"

	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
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
}

// connect creates the client and the engine that all resources share. It sends no requests.
func (p *Provider) connect(ctx context.Context, m model) (*connection.Connection, diag.Diagnostics) {
	s, diags := newSettings(m)
	if diags.HasError() {
		return nil, diags
	}
	if len(s.unknown) > 0 {
		tflog.Info(ctx, "provider configuration has unknown values", map[string]any{"attributes": s.unknown})
		remotes, _ := imageRemotes(ctx, m.ImageRemotes, pem) // plans compare the names of images; errors are reported when all values are known
		return &connection.Connection{Remotes: remotes}, diags
	}
	if s.remote != "" {
		if err := s.takeRemote(); err != nil {
			diags.AddAttributeError(path.Root("remote"), "Invalid remote", sentence.Of(err))
			return nil, diags
		}
	}
	if s.project == "" {
		s.project = "default"
	}
	remotes, found := imageRemotes(ctx, m.ImageRemotes, pem)
	diags.Append(found...)
	config := incus.Config{
		Address: s.address, TrustToken: s.trustToken, OIDCToken: s.oidcToken, Project: s.project, MaxConcurrency: s.maxConcurrency,
		UserAgent: fmt.Sprintf("terraform-provider-homelabops/%s", p.options.Version),
		Transport: p.options.Transport,
		Logger:    logRequest,
	}
	for _, one := range []struct {
		to   *string
		text string
		read func(string) (string, error)
		name string
	}{
		{&config.ClientCertificate, s.clientCertificate, pem, "client_certificate"},
		{&config.ClientKey, s.clientKey, pem, "client_key"},
		{&config.ServerCertificate, s.serverCertificate, pinText, "server_certificate"},
	} {
		text, err := one.read(one.text)
		if err != nil {
			diags.AddAttributeError(path.Root(one.name), "Invalid "+one.name, fmt.Sprintf("Could not read %s: %s.", one.name, err))
		}
		*one.to = text
	}
	if diags.HasError() {
		return nil, diags
	}
	client, err := incus.New(config)
	if err != nil {
		diags.AddError("Invalid provider configuration", sentence.Of(err))
		return nil, diags
	}
	leases := &lease.Leases{
		Profiles:      lease.ProfilesOf(client),
		CreateProject: client.CreateProject, Project: s.lockProject, Wait: s.lockTimeout, Holder: holder(),
	}
	look := &probe.Prober{Server: client}
	if p.options.Transport != nil { // the addresses of its instances may belong to anyone on the real network
		look.Direct = func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	}
	engine := &rollout.Engine{
		Leases: leases,
		Incus:  client, Types: runnable{p.types}, Look: look, Clock: p.options.Clock, Locks: &rollout.Locks{},
		Log: logRollout, TokenExpiry: client.TokenExpiry(), Remotes: remotes,
	}
	if p.options.Registries != nil {
		engine.Registry = registry.New(p.options.Registries, config.UserAgent)
	}
	reader := *engine
	reader.Incus, reader.States = client.Cached(p.options.Clock.Now), inventory.AllStates
	return &connection.Connection{
		Client: client, Engine: engine, Reader: &reader, Project: s.project, Remotes: remotes,
		ManagerGroup: cmp.Or(s.managerGroup, fleet.DefaultManagerGroup), Claims: &connection.Claims{},
	}, diags
}

func logRequest(ctx context.Context, message string, fields map[string]any) {
	message, fields = mask.Log(ctx, message, fields)
	tflog.Debug(ctx, message, fields)
}

// logRollout logs a message from the engine. It uses a tflog subsystem to omit the framework's fields, such as the request ID.
func logRollout(ctx context.Context, message string, fields map[string]any) {
	const subsystem = "rollout"
	write := tflog.SubsystemInfo
	if fields[rollout.LogSkipped] != nil {
		write = tflog.SubsystemDebug
	}
	message, fields = mask.Log(ctx, message, fields)
	write(tflog.NewSubsystem(ctx, subsystem), subsystem, rollout.LogPrefix(ctx)+message, fields)
}

// holder identifies this process by user, host and PID. Other applies display it if they find an App locked.
func holder() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown host"
	}
	who := host
	if u, err := user.Current(); err == nil {
		who = u.Username + "@" + host
	}
	return fmt.Sprintf("%s (process %d)", who, os.Getpid())
}
