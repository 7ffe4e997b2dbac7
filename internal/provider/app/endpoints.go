package app

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

const endpointsDescription = "Addresses of `endpoint` and then of `ports`, such as `tcp://203.0.113.7:80`. `0.0.0.0` stands for any address of the server."

// endpointTexts returns the addresses of an endpoint, such as "tcp://203.0.113.7:80".
func endpointTexts(endpoint *app.Endpoint) []string {
	texts := []string{}
	if endpoint == nil {
		return texts
	}
	ip, err := netip.ParseAddr(endpoint.ListenAddress)
	if err != nil {
		return texts
	}
	for _, port := range endpoint.Ports {
		texts = append(texts, port.Protocol+"://"+netip.AddrPortFrom(ip.Unmap(), uint16(port.Listen)).String())
	}
	return texts
}

// withPorts returns the attribute "endpoints": the addresses of the endpoint, and then the published ports.
func withPorts(addresses []string, ports []app.Published) types.List {
	return outcome.Texts(append(addresses, outcome.Ports(ports)...))
}

func plannedEndpoints(p *workload.Planning) types.List {
	if !p.Draft.Known("endpoint", "ports") {
		return types.ListUnknown(types.StringType)
	}
	return withPorts(endpointTexts(p.Draft.Endpoint), p.Draft.Want.App.Ports)
}

// claimEndpoints returns an error if another App of this configuration has a port of the App's endpoint. The server can't tell that
// before one of them exists.
func (r *Resource) claimEndpoints(d *workload.Draft) diag.Diagnostics {
	if !r.Connection.Known() || !d.Known("name", "endpoint") {
		return nil
	}
	rival, taken := r.Connection.Claims.TakeEndpoints(d.Want.App.Name, endpointTexts(d.Want.Endpoint))
	if rival == "" {
		return nil
	}
	return diag.Diagnostics{outcome.RefusalAt("endpoint",
		"App %q: %s is also an endpoint of App %q in this configuration. Choose another port or address for one of them.", d.Want.App.Name, taken, rival)}
}

// observedEndpoints returns the addresses that the server forwards to running replicas. If they match the configured endpoint, it
// returns them in the configured order, so that the next plan shows no difference.
func observedEndpoints(d *workload.Draft, o inventory.App) []string {
	endpoint := d.Endpoint
	if d.Want.App.Floating != nil && len(o.Forwards) == 0 {
		return endpointTexts(endpoint) // with VRRP, the address is assigned to a replica, not forwarded
	}
	var found []string
	for _, f := range o.Forwards {
		if f.Serves(o) {
			found = append(found, endpointTexts(&app.Endpoint{ListenAddress: f.ListenAddress, Ports: f.Ports})...)
		}
	}
	wanted := endpointTexts(endpoint)
	if slices.Equal(sorted(found), sorted(wanted)) && (endpoint == nil || len(o.Forwards) == 1 && samePorts(endpoint.Ports, o.Forwards[0].Ports)) {
		return wanted
	}
	if slices.Equal(sorted(found), sorted(wanted)) {
		return []string{} // the right addresses, but the wrong target ports
	}
	return sorted(found)
}

func samePorts(a, b []app.Port) bool {
	order := func(x, y app.Port) int {
		if c := strings.Compare(x.Protocol, y.Protocol); c != 0 {
			return c
		}
		return x.Listen - y.Listen
	}
	a, b = slices.Clone(a), slices.Clone(b)
	slices.SortFunc(a, order)
	slices.SortFunc(b, order)
	return slices.Equal(a, b)
}
