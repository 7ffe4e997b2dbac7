package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

// claimPorts records the ports that the workload publishes, and returns an error if another workload in the same Terraform configuration publishes one of
// them too. On a cluster it returns no error, because the two workloads may run on different nodes, which only the apply can tell.
func (p *Planning) claimPorts(ctx context.Context) diag.Diagnostics {
	if !p.Connection.Known() || !p.Draft.Known("name") {
		return nil
	}

	a := p.Draft.Want.App
	rival, port := p.Connection.Claims.TakePorts(a.Name, a.Ports)
	if rival == "" {
		return nil
	}

	if server, err := p.Connection.Client.GetServer(ctx); err != nil || server.Environment.ServerClustered {
		return nil
	}
	return diag.Diagnostics{outcome.RefusalAt("ports",
		"%s %q: the port %q can't be published, because %q in this configuration needs it too. Choose another port for one of them.",
		p.Noun, a.Name, port, rival)}
}
