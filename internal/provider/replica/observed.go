package replica

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Observed converts the replicas found on the server to models. A missing replica keeps its prior entry, which determines the
// generation of its next instance.
func Observed(prior map[string]Model, o inventory.App, rendered map[string]plan.Rendered) map[string]Model {
	all := map[string]Model{}
	for key, m := range o.Replicas {
		i := m.Active
		if i == nil {
			i = m.Candidate
		}
		if i == nil {
			continue
		}
		one := of(i)
		want, known := rendered[key]
		one.Status = types.StringValue(statusOf(m, o.Nodes, want, known))
		all[key] = one
	}
	for key, one := range prior {
		if _, there := all[key]; there {
			continue
		}
		one.Node, one.Version, one.Status = outcome.KnownOrNull(one.Node), outcome.KnownOrNull(one.Version), types.StringValue(Missing)
		if slices.Contains(o.Hidden, one.Instance.ValueString()) {
			one.Status = types.StringValue(Unreachable)
		} else {
			one.IPv4, one.IPv6 = types.StringNull(), types.StringNull()
		}
		all[key] = one
	}
	return all
}

// of converts an instance to a Model. The status is always Running; the caller must set the actual status.
func of(i *inventory.Instance) Model {
	return Model{
		Instance: types.StringValue(i.Name), Node: outcome.Text(i.Node), Generation: types.Int64Value(int64(i.Tags.Generation)),
		Version: outcome.Text(i.Tags.Version), IPv4: outcome.Text(i.IPv4), IPv6: outcome.Text(i.IPv6), Status: types.StringValue(Running),
	}
}
