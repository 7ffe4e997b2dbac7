//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/packet"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file finds out on which node each address is, and whether its instance is ready. For its own node, the link uses ARP and the readiness beacons that
// replicas broadcast (see launcher.Beacon). For other nodes, it uses the reports of its peers.

// watchBridge sends an ARP request for every service address at each pulse, and records the sender of every ARP packet as local. That includes requests, so
// a new instance is noticed as soon as it sends one.
func (n *node) watchBridge() error {
	device, err := net.InterfaceByName(bridgeDevice)
	if err != nil {
		return err
	}
	client, err := arp.Dial(device)
	if err != nil {
		return err
	}

	go func() {
		for ; ; time.Sleep(link.ScanInterval) {
			for _, address := range n.currentConfig().Addresses {
				_ = client.Request(address) // if this fails, the next pulse tries again
			}
		}
	}()

	for {
		arpPacket, _, err := client.Read()
		if errors.As(err, new(*net.OpError)) { // any other error concerns a single packet
			return err
		}
		if err == nil && !bytes.Equal(arpPacket.SenderHardwareAddr, device.HardwareAddr) {
			logFailure(n.recordLocal(arpPacket.SenderIP))
		}
	}
}

// receiveBeacons records the beacons of the replicas on this node. It returns only after an error.
func (n *node) receiveBeacons() error {
	device, err := net.InterfaceByName(bridgeDevice)
	if err != nil {
		return err
	}
	beacons, err := packet.Listen(device, packet.Datagram, launcher.BeaconType, nil)
	if err != nil {
		return err
	}

	frame := make([]byte, device.MTU)
	for {
		size, _, err := beacons.ReadFrom(frame)
		if err != nil {
			return err
		}
		if b, isBeacon := launcher.ParseBeacon(frame[:size]); isBeacon {
			n.recordBeacon(b)
		}
	}
}

// reportPort is the UDP source and destination port for reports, inside the tunnel.
const reportPort = 7

// listenInTunnel opens a UDP socket that is bound to the tunnel device, so that a service on the bridge can't send datagrams to it.
func (n *node) listenInTunnel(port uint16) (*net.UDPConn, error) {
	listener := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var bindErr error
		err := raw.Control(func(fd uintptr) { bindErr = syscall.BindToDevice(int(fd), tunnelDevice) })
		return errors.Join(err, bindErr)
	}}
	opened, err := listener.ListenPacket(context.Background(), "udp4", netip.AddrPortFrom(n.Tunnel.Own, port).String())
	if err != nil {
		return nil, err
	}
	return opened.(*net.UDPConn), nil
}

// exchangeReports sends this link's reports to the peers and records theirs. It returns only after an error.
func (n *node) exchangeReports() error {
	socket, err := n.listenInTunnel(reportPort)
	if err != nil {
		return err
	}
	go n.sendReports(socket)

	buffer := make([]byte, 1<<16)
	for {
		size, from, err := socket.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return err
		}
		if report, ok := link.ParseReport(buffer[:size]); ok && from.Port() == reportPort {
			logFailure(n.recordReport(from.Addr().Unmap(), report))
		}
	}
}

// sendReports sends a report to every peer at each pulse, and whenever requestReport is called.
func (n *node) sendReports(socket *net.UDPConn) {
	pulse := time.Tick(link.ScanInterval)
	for {
		select {
		case <-pulse:
		case <-n.reportNeeded:
		}
		report := n.report().Bytes()
		for _, peer := range n.currentConfig().Peers {
			_, _ = socket.WriteToUDPAddrPort(report, netip.AddrPortFrom(peer.Own, reportPort)) // if this keeps failing, the peer lists this link as silent
		}
	}
}

func logFailure(err error) {
	if err != nil {
		log.Print(err)
	}
}
