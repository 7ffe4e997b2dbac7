//go:build linux

package main

import (
	"errors"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file gives the tunnel the MTU of the wire; see link.MTUDiscovery. The kernel then tells each service whose packet is too large.

const (
	probePort = 8
	// probeHeaders counts the bytes of the headers of IPv4 and UDP.
	probeHeaders = 28
)

// fitWire sends a probe of the full size to each peer, and answers theirs with a single byte.
func (n *node) fitWire() error {
	socket, err := n.listenInTunnel(probePort)
	if err != nil {
		return err
	}
	var answered sync.Map // the addresses of peers
	go n.sendProbes(socket, &answered)

	buffer := make([]byte, 2)
	for {
		size, from, err := socket.ReadFromUDPAddrPort(buffer)
		switch {
		case err != nil:
			return err
		case from.Port() != probePort:
		case size == 1:
			answered.Store(from.Addr().Unmap(), true)
		default:
			_, _ = socket.WriteToUDPAddrPort(buffer[:1], from) // the next probe asks again
		}
	}
}

func (n *node) sendProbes(socket *net.UDPConn, answered *sync.Map) {
	fit := link.NewMTUDiscovery()
	for range time.Tick(link.Pulse) {
		before := fit.MTU
		peers := n.current().Peers
		for _, peer := range peers {
			_, passed := answered.LoadAndDelete(peer.Own)
			fit.RecordProbe(peer.Node, n.hears(peer), passed)
			if mtu, err := wireMTU(peer.Endpoint); err == nil {
				fit.RecordWire(mtu)
			}
		}

		if fit.MTU != before {
			log.Printf("the wire takes less than %d bytes, so the tunnel gets the MTU %d", before+link.Overhead, fit.MTU)
			logFailure(netlink.LinkSetMTU(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: n.tunnel.index}}, fit.MTU))
		}
		for _, peer := range peers {
			_, _ = socket.WriteToUDPAddrPort(make([]byte, fit.MTU-probeHeaders), netip.AddrPortFrom(peer.Own, probePort)) // it then counts as lost
		}
	}
}

func (n *node) hears(peer link.Peer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen.Present(peer.Own, time.Now())
}

// wireMTU returns what the kernel has learnt about the way to an address. It sends nothing.
func wireMTU(to netip.Addr) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}

	refused := unix.Connect(fd, &unix.SockaddrInet4{Addr: to.As4(), Port: probePort})
	mtu, err := unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU)
	return mtu, errors.Join(refused, err, unix.Close(fd))
}
