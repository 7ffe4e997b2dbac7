package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Resource implements the behavior that homelabops_app and homelabops_instance share.
type Resource struct {
	Lifecycle
	kind Kind
}

// New returns a Resource for the implementation of Kind to embed. See NewBase for the strings.
func New(kind Kind, capitalized, noun string) Resource {
	return Resource{NewLifecycle(kind, capitalized, noun), kind}
}

// Kind is the behavior that differs between homelabops_app and homelabops_instance.
type Kind interface {
	Opener // Resource implements it

	// NewModel returns an empty model.
	NewModel() Model
	// DraftOfConfig returns the desired state that a configuration describes, including write-only arguments.
	DraftOfConfig(ctx context.Context, config Model) *Draft
	// DraftOfState rebuilds what the previous apply asked for, using the arguments in Terraform's state.
	DraftOfState(ctx context.Context, state Model) *Draft

	// Fill plans the resource-specific computed attributes.
	Fill(next Model, p *Planning)
	// Check validates a plan without contacting the server.
	Check(p *Planning) diag.Diagnostics
	// CheckOnServer is like Check, but can send requests to the server.
	CheckOnServer(ctx context.Context, p *Planning) diag.Diagnostics

	// Place runs before an apply. It checks that the server can run the workload, and completes the draft with data from the server, such
	// as the manager node.
	Place(ctx context.Context, d *Draft) diag.Diagnostics
	// Found updates the resource-specific computed attributes after the workload has been read from the server.
	Found(ctx context.Context, m Model, d *Draft, before, now inventory.App)
}

// ValidateConfig implements resource.ResourceWithValidateConfig.
func (r *Resource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	config := r.kind.NewModel()
	if resp.Diagnostics.Append(req.Config.Get(ctx, config)...); !resp.Diagnostics.HasError() {
		d := r.kind.DraftOfConfig(ctx, config)
		resp.Diagnostics.Append(d.Diagnostics()...)
		resp.Diagnostics.Append(warnOfIneffectiveRetry(config.Shared())...)
		if class, known := d.Class(); known && class.AllowsRolling() && hasRunningFalse(req.Config.Raw) {
			resp.Diagnostics.Append(outcome.RefusalAt("running", "The instances of this App form a cluster, "+
				"which may not come back by itself after all of them have stopped. Remove running = false."))
		}
	}
}
