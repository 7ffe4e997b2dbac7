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

// This file finds out where each address is, and whether it is ready.

// watchBridge asks for all addresses of the services. It also takes the questions of a new instance as its answer.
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
		for ; ; time.Sleep(link.Pulse) {
			for _, address := range n.current().Addresses {
				_ = client.Request(address) // the next pulse asks again
			}
		}
	}()
	for {
		asked, _, err := client.Read()
		if errors.As(err, new(*net.OpError)) { // any other error is about one packet
			return err
		}
		if err == nil && !bytes.Equal(asked.SenderHardwareAddr, device.HardwareAddr) {
			logFailure(n.noteLocal(asked.SenderIP))
		}
	}
}

func (n *node) hearBeacons() error {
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
			n.noteBeacon(b)
		}
	}
}

// reportPort is the port from and to which the links send their reports.
const reportPort = 7

// listenInTunnel takes datagrams only from the tunnel, so that no service can send one.
func (n *node) listenInTunnel(port uint16) (*net.UDPConn, error) {
	listener := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var refused error
		err := raw.Control(func(fd uintptr) { refused = syscall.BindToDevice(int(fd), tunnelDevice) })
		return errors.Join(err, refused)
	}}
	opened, err := listener.ListenPacket(context.Background(), "udp4", netip.AddrPortFrom(n.Tunnel.Own, port).String())
	if err != nil {
		return nil, err
	}
	return opened.(*net.UDPConn), nil
}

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
			logFailure(n.noteReport(from.Addr().Unmap(), report))
		}
	}
}

func (n *node) sendReports(socket *net.UDPConn) {
	pulse := time.Tick(link.Pulse)
	for {
		select {
		case <-pulse:
		case <-n.news:
		}
		report := n.report().Bytes()
		for _, peer := range n.current().Peers {
			_, _ = socket.WriteToUDPAddrPort(report, netip.AddrPortFrom(peer.Own, reportPort)) // that peer then finds this one silent
		}
	}
}

func logFailure(err error) {
	if err != nil {
		log.Print(err)
	}
}
