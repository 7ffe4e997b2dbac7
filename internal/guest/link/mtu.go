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

// This file lowers the tunnel's MTU to fit the network between the nodes; see link.MTUDiscovery. The kernel then notifies any service that sends a packet
// that is too large.

const (
	// probePort is the UDP source and destination port for probes, inside the tunnel.
	probePort = 8
	// probeHeaderSize is the combined size of the IPv4 and UDP headers.
	probeHeaderSize = 28
)

// discoverMTU sends full-size probes to the peers, and acknowledges each of their probes with a single byte. It returns only after an error.
func (n *node) discoverMTU() error {
	socket, err := n.listenInTunnel(probePort)
	if err != nil {
		return err
	}
	var answered sync.Map // the addresses of the peers that have acknowledged the last probe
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
			_, _ = socket.WriteToUDPAddrPort(buffer[:1], from) // if this fails, the peer probes again
		}
	}
}

// sendProbes runs once per pulse: it evaluates the last probes, lowers the MTU if necessary, and sends the next probes.
func (n *node) sendProbes(socket *net.UDPConn, answered *sync.Map) {
	discovery := link.NewMTUDiscovery()
	for range time.Tick(link.ScanInterval) {
		before := discovery.MTU
		peers := n.currentConfig().Peers
		for _, peer := range peers {
			_, passed := answered.LoadAndDelete(peer.Own)
			discovery.RecordProbe(peer.Node, n.isPeerAlive(peer), passed)
			if mtu, err := pathMTU(peer.Endpoint); err == nil {
				discovery.RecordPathMTU(mtu)
			}
		}

		if discovery.MTU != before {
			log.Printf("the wire takes less than %d bytes, so the tunnel gets the MTU %d", before+link.Overhead, discovery.MTU)
			logFailure(netlink.LinkSetMTU(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: n.tunnel.index}}, discovery.MTU))
		}
		for _, peer := range peers {
			// A probe that can't be sent counts as lost.
			_, _ = socket.WriteToUDPAddrPort(make([]byte, discovery.MTU-probeHeaderSize), netip.AddrPortFrom(peer.Own, probePort))
		}
	}
}

// isPeerAlive reports whether a report from the peer has arrived recently.
func (n *node) isPeerAlive(peer link.Peer) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.locations.Present(peer.Own, time.Now())
}

// pathMTU returns the path MTU that the kernel has recorded for an address. It sends no packet.
func pathMTU(to netip.Addr) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}

	connectErr := unix.Connect(fd, &unix.SockaddrInet4{Addr: to.As4(), Port: probePort})
	mtu, err := unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU)
	return mtu, errors.Join(connectErr, err, unix.Close(fd))
}
