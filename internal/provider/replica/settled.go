package replica

import (
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Settled returns the planned replicas with their unknown attributes filled in from o. It is used after a successful apply.
func Settled(planned map[string]Model, o inventory.App) map[string]Model {
	observed := Observed(nil, o, nil)
	if planned == nil {
		return observed
	}
	for key, one := range planned {
		seen, made := observed[key]
		if !made {
			seen.Status = types.StringValue(Missing)
		}
		for _, field := range []struct{ planned, seen *types.String }{
			{&one.Instance, &seen.Instance}, {&one.Node, &seen.Node}, {&one.Version, &seen.Version}, {&one.IPv4, &seen.IPv4}, {&one.IPv6, &seen.IPv6}, {&one.Status, &seen.Status},
		} {
			if field.planned.IsUnknown() {
				*field.planned = *field.seen
			}
		}
		planned[key] = one
	}
	return planned
}
