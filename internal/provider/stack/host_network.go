package stack

import (
	"context"
	"net/netip"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file defines and reads the argument host_network. Services that use the host's network under Docker get their own address on the user's home
// network instead.

type hostNetworkModel struct {
	Parent    types.String `tfsdk:"parent"`
	Addresses types.Map    `tfsdk:"addresses"`
	Gateway   types.String `tfsdk:"gateway"`
}

func hostNetworkAttribute() schema.Attribute {
	return schema.SingleNestedAttribute{
		Optional: true,
		MarkdownDescription: "Gives the services with `network_mode: host` or a `macvlan` network " +
			"[an address on your home network](../guides/networking.md#an-address-on-your-home-network).",
		Attributes: map[string]schema.Attribute{
			"parent": schema.StringAttribute{
				Required: true, Validators: workload.NotEmpty, MarkdownDescription: "Network card or bridge of the server, such as `enp3s0`.",
			},
			"addresses": schema.MapAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Fixed addresses by service, such as `192.168.1.50/24`. Other services use DHCP.",
			},
			"gateway": optionalString("Router for the services in `addresses`. Without it, they reach other networks through the server."),
		},
	}
}

// readHostNetwork validates the argument host_network and stores it in d.Input.
func (d *argumentReader) readHostNetwork(ctx context.Context) {
	const name, invalid = "host_network", "Invalid address"
	at := path.Root(name)
	var m hostNetworkModel
	if !d.IsObjectSet(name, d.config.HostNetwork) || !d.DecodeFields(ctx, at, d.config.HostNetwork, &m) {
		return
	}

	lan := compose.HostNetwork{Parent: m.Parent.ValueString(), Addresses: map[string]netip.Prefix{}}
	for service, value := range m.Addresses.Elements() {
		text, _ := value.(types.String)
		address, _ := netip.ParsePrefix(text.ValueString())
		if !text.IsUnknown() && !compose.IsHostAddress(address) {
			d.Refuse(at.AtName("addresses"), invalid, "%s is not an IPv4 address with the length of its subnet, such as \"192.168.1.50/24\".", text)
		}
		lan.Addresses[service] = address
	}

	if text := m.Gateway.ValueString(); text != "" {
		lan.Gateway, _ = netip.ParseAddr(text)
		if !lan.Gateway.Is4() {
			d.Refuse(at.AtName("gateway"), invalid, "%q is not an IPv4 address, such as \"192.168.1.1\".", text)
		}
		if m.Addresses.IsNull() {
			d.Refuse(at.AtName("gateway"), invalid, "gateway is only for fixed addresses. Set addresses, or remove it.")
		}
	}
	d.Input.HostNetwork = lan
}
