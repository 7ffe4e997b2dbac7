package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Resource implements the behavior that homelabops_app and homelabops_instance share.
type Resource struct {
	Connection *connection.Connection // nil until the provider is configured
	Noun       string                 // "App" or "Instance", for the beginning of a sentence
	noun       string                 // "App" or "instance"
	kind       Kind
}

// New returns a Resource for the implementation of Kind to embed. The strings name the resource in messages: "Instance", "instance".
func New(kind Kind, capitalized, noun string) Resource {
	return Resource{Noun: capitalized, noun: noun, kind: kind}
}

// Kind is the behavior that differs between homelabops_app and homelabops_instance.
type Kind interface {
	// NewModel returns an empty model.
	NewModel() Model
	// Written returns the desired state that a configuration describes, including write-only arguments.
	Written(ctx context.Context, config Model) *Draft
	// Kept rebuilds what the previous apply asked for, using the arguments in Terraform's state.
	Kept(ctx context.Context, state Model) *Draft

	// Fill plans the resource-specific computed attributes.
	Fill(next Model, p *Planning)
	// Check validates a plan without contacting the server.
	Check(p *Planning) diag.Diagnostics
	// Look is like Check, but can send requests to the server.
	Look(ctx context.Context, p *Planning) diag.Diagnostics

	// Place runs before an apply. It checks that the server can run the workload, and completes the draft with data from the server, such
	// as the manager node.
	Place(ctx context.Context, d *Draft) diag.Diagnostics
	// Found updates the resource-specific computed attributes after the workload has been read from the server.
	Found(ctx context.Context, m Model, d *Draft, before, now inventory.App)
}

// Configure implements resource.ResourceWithConfigure.
func (r *Resource) Configure(_ context.Context, req resource.ConfigureRequest, resp *resource.ConfigureResponse) {
	c, diags := connection.Of(req.ProviderData)
	resp.Diagnostics.Append(diags...)
	r.Connection = c
}

// IdentitySchema implements resource.ResourceWithIdentity.
func (r *Resource) IdentitySchema(_ context.Context, _ resource.IdentitySchemaRequest, resp *resource.IdentitySchemaResponse) {
	resp.IdentitySchema = identity.Schema(r.Noun)
}

// ValidateConfig implements resource.ResourceWithValidateConfig.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	config := r.kind.NewModel()
	if resp.Diagnostics.Append(req.Config.Get(ctx, config)...); !resp.Diagnostics.HasError() {
		d := r.kind.Written(ctx, config)
		resp.Diagnostics.Append(d.Diagnostics()...)
		resp.Diagnostics.Append(warnOfDeprecated(req.Config, d)...)
		resp.Diagnostics.Append(warnOfIdleRetry(config.Shared())...)
	}
}
