package instance

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// NewModel implements workload.Kind.
func (r *Resource) NewModel() workload.Model { return &model{} }

// Check implements workload.Kind. It warns if environment variables have no effect on the services of a virtual machine.
func (r *Resource) Check(p *workload.Planning) diag.Diagnostics {
	var diags diag.Diagnostics
	a := p.Draft.Want.App
	if a.VM && len(a.Environment) > 0 && (p.Plan == nil || !p.Plan.Empty()) {
		diags.AddAttributeWarning(path.Root("environment"), "Environment has no effect on services", fmt.Sprintf("Instance %q: in a virtual machine, environment applies only to `incus exec` and `exec` health checks. Use cloud-init to set variables for services.", a.Name))
	}
	return diags
}

// Fill implements workload.Kind. It does nothing, because SetReplicas already sets this resource's own attributes.
func (r *Resource) Fill(workload.Model, *workload.Planning) {}

// CheckOnServer implements workload.Kind. An instance needs no additional checks.
func (r *Resource) CheckOnServer(context.Context, *workload.Planning) diag.Diagnostics { return nil }

// Place implements workload.Kind. An instance needs no additional checks.
func (r *Resource) Place(context.Context, *workload.Draft) diag.Diagnostics { return nil }

// Found implements workload.Kind. It does nothing, because SetReplicas already sets this resource's own attributes.
func (r *Resource) Found(context.Context, workload.Model, *workload.Draft, inventory.App, inventory.App) {
}
