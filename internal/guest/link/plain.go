//go:build linux

package main

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/net/ipv4"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// plain is the carrier that sends each packet as it is, in one datagram.
type plain struct {
	packets tun.Device
	socket  *net.UDPConn
	port    uint16
	peers   atomic.Pointer[[]link.Peer]
	nodes   sync.Map // the endpoint for each address
	ports   sync.Map // the port from which each endpoint has last sent. After a reboot, the NAT of its node may have chosen another one.
}

// headroom is the space that the device needs before each packet.
const headroom = device.MessageTransportHeaderSize

func openPlain(packets tun.Device, port uint16) (*plain, error) {
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, err
	}
	p := &plain{packets: packets, socket: socket, port: port}
	p.peers.Store(new([]link.Peer))
	go p.send()
	go p.receive()
	return p, nil
}

func (*plain) publicKey() string { return "" }

func (p *plain) setPeers(_, peers []link.Peer) error {
	p.peers.Store(&peers)
	return nil
}

func (p *plain) assign(address netip.Addr, to link.Peer) error {
	p.nodes.Store(address, to.Endpoint)
	return nil
}

// send drops a packet that it can't deliver, like any router.
func (p *plain) send() {
	const destinationOffset = 16
	buffers := make([][]byte, p.packets.BatchSize())
	sizes := make([]int, len(buffers))
	for n := range buffers {
		buffers[n] = make([]byte, headroom+device.DefaultMTU)
	}
	for {
		count, err := p.packets.Read(buffers, sizes, headroom)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		for n := range count {
			packet := buffers[n][headroom:][:sizes[n]]
			if len(packet) < ipv4.HeaderLen || packet[0]>>4 != ipv4.Version {
				continue
			}
			if to, known := p.nodes.Load(netip.AddrFrom4([4]byte(packet[destinationOffset:]))); known {
				port, _ := p.ports.LoadOrStore(to, p.port)
				_, _ = p.socket.WriteToUDPAddrPort(packet, netip.AddrPortFrom(to.(netip.Addr), port.(uint16)))
			}
		}
	}
}

func (p *plain) receive() {
	buffer := make([]byte, headroom+device.DefaultMTU)
	for {
		size, from, err := p.socket.ReadFromUDPAddrPort(buffer[headroom:])
		if err != nil {
			return
		}
		if slices.ContainsFunc(*p.peers.Load(), func(peer link.Peer) bool { return peer.Endpoint == from.Addr().Unmap() }) {
			p.ports.Store(from.Addr().Unmap(), from.Port())
			_, _ = p.packets.Write([][]byte{buffer[:headroom+size]}, headroom)
		}
	}
}
