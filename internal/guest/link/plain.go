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

// plainTransport is the tunnel's unencrypted transport. It sends each IP packet unchanged, as one UDP datagram to the peer's node.
type plainTransport struct {
	packets   tun.Device // the tunnel's TUN device
	socket    *net.UDPConn
	port      uint16
	peers     atomic.Pointer[[]link.Peer]
	endpoints sync.Map // maps a destination address to the endpoint (node address) of its peer
	// ports maps an endpoint to the source port of its last datagram. After a reboot, that node's NAT may have chosen a different port.
	ports sync.Map
}

// headroom is the space that the TUN device needs in a buffer before each packet.
const headroom = device.MessageTransportHeaderSize

func openPlain(packets tun.Device, port uint16) (*plainTransport, error) {
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, err
	}
	p := &plainTransport{packets: packets, socket: socket, port: port}
	p.peers.Store(new([]link.Peer))
	go p.send()
	go p.receive()
	return p, nil
}

func (*plainTransport) publicKey() string { return "" }

func (p *plainTransport) setPeers(_, peers []link.Peer) error {
	p.peers.Store(&peers)
	return nil
}

func (p *plainTransport) assign(address netip.Addr, to link.Peer) error {
	p.endpoints.Store(address, to.Endpoint)
	return nil
}

// send forwards packets from the TUN device to the peers, until the device is closed. Like any router, it drops packets that it can't deliver.
func (p *plainTransport) send() {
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
			if to, known := p.endpoints.Load(netip.AddrFrom4([4]byte(packet[destinationOffset:]))); known {
				port, _ := p.ports.LoadOrStore(to, p.port)
				_, _ = p.socket.WriteToUDPAddrPort(packet, netip.AddrPortFrom(to.(netip.Addr), port.(uint16)))
			}
		}
	}
}

// receive passes the datagrams of known peers to the TUN device, and ignores all others.
func (p *plainTransport) receive() {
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
