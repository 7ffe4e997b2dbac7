package workload

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// DeployedConfig returns the desired state of an App or an instance without using Terraform's state, for tasks such as a restart. It decodes the copy of the
// arguments that each apply stores on the instances, which lacks secrets and private files.
//
// outer is the resource that embeds r and provides the schema. observed is the workload as it was read from the server.
func (r *Resource) DeployedConfig(ctx context.Context, c *connection.Connection, outer resource.Resource, observed inventory.App) (plan.Request, error) {
	var schemaResponse resource.SchemaResponse
	outer.Schema(ctx, resource.SchemaRequest{}, &schemaResponse)
	state := tfsdk.State{Schema: schemaResponse.Schema}

	m := r.kind.NewModel()
	if !argument.Restore(ctx, &state, observed.Arguments()) || state.Get(ctx, m).HasError() {
		return plan.Request{}, fmt.Errorf("the arguments of %s are not stored on its instances, because they are too large or from a later provider. "+
			"To restart it, run `incus restart` for one instance after the other", observed.Name)
	}

	r.Connection = c
	deployed := r.kind.DraftOfState(ctx, m)
	r.hideSecrets(ctx, deployed, nil) // nil: a task has no new configuration
	return deployed.Want, nil
}
