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

// Deployed returns the configuration that is stored on the instances of an App or an instance, for a task that runs without Terraform's state.
// It lacks the secrets and the private files. form is the resource that embeds r.
func (r *Resource) Deployed(ctx context.Context, c *connection.Connection, form resource.Resource, seen inventory.App) (plan.Request, error) {
	var described resource.SchemaResponse
	form.Schema(ctx, resource.SchemaRequest{}, &described)
	state := tfsdk.State{Schema: described.Schema}

	m := r.kind.NewModel()
	if !argument.Restore(ctx, &state, seen.Arguments()) || state.Get(ctx, m).HasError() {
		return plan.Request{}, fmt.Errorf("the arguments of %s are not stored on its instances, because they are too large or from a later provider. "+
			"To restart it, run `incus restart` for one instance after the other", seen.Name)
	}

	r.Connection = c
	d := r.kind.Kept(ctx, m)
	r.hideSecrets(ctx, d, nil)
	return d.Want, nil
}
