//go:build linux

package main

import (
	"errors"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// transport carries packets between the tunnel's TUN device and the other nodes. The implementations are wireGuard and plainTransport.
type transport interface {
	// publicKey returns the key that the peers need, or "" without encryption.
	publicKey() string
	// setPeers replaces the former peers with the new ones.
	setPeers(former, peers []link.Peer) error
	// assign makes a peer the destination of the packets for an address.
	assign(address netip.Addr, to link.Peer) error
}

// tunnel combines a transport with the kernel routes that lead packets into it.
type tunnel struct {
	transport
	index int // interface index of the TUN device
}

// openTunnel creates the TUN device, enables forwarding, and starts the transport.
func openTunnel(settings link.Tunnel) (*tunnel, error) {
	packets, err := tun.CreateTUN(tunnelDevice, device.DefaultMTU)
	if err != nil {
		return nil, err
	}

	t := &tunnel{}
	t.index, err = bringUp(tunnelDevice, netip.PrefixFrom(settings.Own, 32))
	if err := errors.Join(err, enableForwarding()); err != nil {
		return nil, err
	}

	if settings.Plain {
		t.transport, err = openPlain(packets, settings.Port)
	} else {
		t.transport, err = openWireGuard(packets, settings.Port)
	}
	return t, err
}

func (t *tunnel) routeTo(address netip.Addr) *netlink.Route {
	return &netlink.Route{LinkIndex: t.index, Dst: subnetOf(netip.PrefixFrom(address, 32)), Scope: netlink.SCOPE_LINK}
}

// route sends the packets for an address through the tunnel to a peer. The route stays if the peer falls silent, because a busy node may only be late.
func (t *tunnel) route(address netip.Addr, to link.Peer) error {
	return errors.Join(t.assign(address, to), netlink.RouteReplace(t.routeTo(address)))
}

// unroute removes the route for an address. It succeeds if there is none.
func (t *tunnel) unroute(address netip.Addr) error {
	if err := netlink.RouteDel(t.routeTo(address)); !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return nil
}
