package app

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
)

func (d *draft) readEndpoint(ctx context.Context, m *model) {
	at := path.Root("endpoint")
	var block endpointModel
	if !d.IsObjectSet("endpoint", m.Endpoint) || !d.DecodeFields(ctx, at, m.Endpoint, &block) {
		return
	}
	endpoint := &app.Endpoint{ListenAddress: d.Text("endpoint", block.ListenAddress)}
	d.Endpoint = endpoint
	defer d.readFloating(ctx, block)
	if !block.ListenAddress.IsUnknown() {
		d.checkListen(at.AtName("listen_address"), endpoint.ListenAddress)
	}
	if block.Ports.IsUnknown() {
		d.MarkUnknown("endpoint")
	}
	seen := map[string]int{}
	for n, element := range block.Ports.Elements() {
		here := at.AtName("ports").AtListIndex(n)
		object, ok := element.(types.Object)
		if !ok || object.IsNull() {
			d.Refuse(here, "Null value", "The port is null. Set listen or remove the port.")
			continue
		}
		var one portModel
		if !d.IsObjectSet("endpoint", object) || !d.DecodeFields(ctx, here, object, &one) {
			continue
		}
		port := app.Port{Protocol: d.Text("endpoint", one.Protocol), Listen: d.Number("endpoint", one.Listen), Target: d.Number("endpoint", one.Target)}
		if port.Protocol == "" {
			port.Protocol = "tcp"
		}
		if one.Target.IsNull() {
			port.Target = port.Listen
		}
		if !one.Listen.IsUnknown() && !one.Protocol.IsUnknown() {
			key := fmt.Sprintf("%s port %d", port.Protocol, port.Listen)
			if first, twice := seen[key]; twice {
				d.Refuse(here.AtName("listen"), "Duplicate port", "%s is in ports[%d] and ports[%d]. Remove one of the two.", key, first, n)
			}
			seen[key] = n
		}
		endpoint.Ports = append(endpoint.Ports, port)
	}
}

// readFloating reads endpoint.vrrp. With VRRP, the listen address is assigned to one of the instances instead of being forwarded by
// Incus.
func (d *draft) readFloating(ctx context.Context, endpoint endpointModel) {
	at := path.Root("endpoint").AtName("vrrp")
	var block vrrpModel
	if endpoint.VRRP.IsNull() {
		d.Want.Endpoint = d.Endpoint
		return
	}
	if !d.IsObjectSet("vrrp", endpoint.VRRP) || !d.DecodeFields(ctx, at, endpoint.VRRP, &block) {
		return
	}
	if !d.Known("endpoint") {
		d.MarkUnknown("vrrp")
	}
	length := d.Number("vrrp", block.PrefixLength)
	f := &renderer.Floating{Router: d.Number("vrrp", block.Router), Interface: cmp.Or(d.Text("vrrp", block.Interface), "eth0")}
	if ip, err := netip.ParseAddr(d.Endpoint.ListenAddress); err == nil {
		// Use the kernel's notation, because the provider searches for this text in the output of `ip addr`.
		own := netip.PrefixFrom(ip.Unmap(), length)
		f.Address = own.String()
		if d.Known("vrrp") {
			d.checkFloating(at.AtName("prefix_length"), own, length)
		}
	}
	for n, port := range d.Endpoint.Ports {
		if port.Target != port.Listen && d.Known("endpoint") {
			d.Refuse(path.Root("endpoint").AtName("ports").AtListIndex(n).AtName("target"), "Unexpected target", "With vrrp, target must be the same port as listen. Remove target or set it to %d.", port.Listen)
		}
	}
	d.Want.App.Floating = f
}

// checkFloating refuses network and broadcast addresses, and a prefix length that is too long for the address.
func (d *draft) checkFloating(at path.Path, own netip.Prefix, length int) {
	ip := own.Addr()
	switch {
	case !own.IsValid():
		d.Refuse(at, "Invalid prefix length", "%d is greater than the %d bits of %s. Use a shorter prefix.", length, ip.BitLen(), ip)
	case own.Bits() < ip.BitLen()-1 && own.Masked().Addr() == ip:
		d.Refuse(at, "Invalid listen address", "%s is the address of the network %s itself. Choose another address or prefix_length.", ip, own.Masked())
	case traffic.Broadcast(own) == ip:
		d.Refuse(at, "Invalid listen address", "%s is the broadcast address of the network %s. Choose another address or prefix_length.", ip, own.Masked())
	}
}

func (d *draft) checkListen(at path.Path, address string) {
	ip, err := netip.ParseAddr(address)
	switch {
	case err != nil:
		d.Refuse(at, "Invalid listen address", "%q is not an IP address. Use an address such as 203.0.113.7 or 2001:db8::7, without port and prefix length.", address)
	case ip.Zone() != "":
		d.Refuse(at, "Invalid listen address", "%q has an IPv6 zone. Remove the %% and everything after it.", address)
	case ip.IsUnspecified() || ip.IsLoopback() || ip.IsMulticast() || ip.IsLinkLocalUnicast() || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		d.Refuse(at, "Invalid listen address", "%s can't be the address of an App. Use an address that clients can reach, such as 192.168.1.20 or 2001:db8::20.", address)
	}
}
