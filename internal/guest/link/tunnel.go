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

// carrier takes packets between the tunnel's device and the other nodes.
type carrier interface {
	publicKey() string
	setPeers(former, peers []link.Peer) error
	// assign sends the packets for an address to a peer.
	assign(address netip.Addr, to link.Peer) error
}

// tunnel is a carrier with the routes into it.
type tunnel struct {
	carrier
	index int // of its device
}

func openTunnel(settings link.Tunnel) (*tunnel, error) {
	packets, err := tun.CreateTUN(tunnelDevice, device.DefaultMTU)
	if err != nil {
		return nil, err
	}
	t := &tunnel{}
	t.index, err = bringUp(tunnelDevice, netip.PrefixFrom(settings.Own, 32))
	if err := errors.Join(err, forward()); err != nil {
		return nil, err
	}
	if settings.Plain {
		t.carrier, err = openPlain(packets, settings.Port)
	} else {
		t.carrier, err = openWireGuard(packets, settings.Port)
	}
	return t, err
}

func (t *tunnel) routeTo(address netip.Addr) *netlink.Route {
	return &netlink.Route{LinkIndex: t.index, Dst: subnetOf(netip.PrefixFrom(address, 32)), Scope: netlink.SCOPE_LINK}
}

// route lasts when the peer falls silent, because a busy node may only be late.
func (t *tunnel) route(address netip.Addr, to link.Peer) error {
	return errors.Join(t.assign(address, to), netlink.RouteReplace(t.routeTo(address)))
}

func (t *tunnel) unroute(address netip.Addr) error {
	if err := netlink.RouteDel(t.routeTo(address)); !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return nil
}
