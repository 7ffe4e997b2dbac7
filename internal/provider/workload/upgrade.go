package workload

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file upgrades Terraform state that an earlier release of the provider has written. The schema version of a state is the app.Format of that release.

// migrations[n] converts a state from schema version n to n+1.
var migrations = [app.Format]func(rawObject) error{upgradeUnversioned}

// UpgradeState implements resource.ResourceWithUpgradeState. Arguments that the earlier release didn't have become null.
func (r *Resource) UpgradeState(context.Context) map[int64]resource.StateUpgrader {
	all := map[int64]resource.StateUpgrader{}
	for from := range migrations {
		all[int64(from)] = resource.StateUpgrader{
			StateUpgrader: func(ctx context.Context, req resource.UpgradeStateRequest, resp *resource.UpgradeStateResponse) {
				state, err := migrateState(req.RawState.JSON, from, resp.State.Schema.Type().TerraformType(ctx))
				if err != nil {
					resp.Diagnostics.AddError("Could not upgrade state", fmt.Sprintf("Could not convert the state of an earlier provider: %s. "+
						"Nothing was changed. Remove the %s from state with `terraform state rm`, and import it.", err, r.noun))
					return
				}
				resp.State.Raw = state
			},
		}
	}
	return all
}

// migrateState runs all migrations from the schema version from on the JSON of a state, and decodes the result as the type to.
func migrateState(text []byte, from int, to tftypes.Type) (tftypes.Value, error) {
	state := rawObject{}
	if err := json.Unmarshal(text, &state); err != nil {
		return tftypes.Value{}, err
	}

	for _, migrate := range migrations[from:] {
		if err := migrate(state); err != nil {
			return tftypes.Value{}, err
		}
	}

	text, err := json.Marshal(state)
	if err != nil {
		return tftypes.Value{}, err
	}
	return tfprotov6.RawState{JSON: text}.Unmarshal(to)
}
