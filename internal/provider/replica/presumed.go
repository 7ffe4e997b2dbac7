package replica

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Presumed reconstructs an App from its attributes. It is the fallback if private state lacks the result of the last refresh. It assumes
// that the instances in state exist and haven't drifted. The given tags apply to all instances.
func Presumed(replicas map[string]Model, tags app.Tags, rendered map[string]plan.Rendered) inventory.App {
	o := inventory.App{Name: tags.App, Type: tags.Type, Replicas: map[string]*inventory.Replica{}, Presumed: true}
	for key, one := range replicas {
		if one.Status.ValueString() == Missing {
			continue
		}
		state := inventory.Running
		if one.Status.ValueString() == Stopped {
			state = inventory.Stopped
		}
		own := tags
		own.Replica, own.Generation, own.Version = key, int(one.Generation.ValueInt64()), one.Version.ValueString()
		own.Spec, own.InPlace, own.Phase = rendered[key].Cold, rendered[key].InPlace, app.Active
		o.Replicas[key] = &inventory.Replica{Active: &inventory.Instance{
			Name: one.Instance.ValueString(), Node: one.Node.ValueString(), State: state,
			IPv4: one.IPv4.ValueString(), IPv6: one.IPv6.ValueString(), Tags: own,
		}}
	}
	return o
}
