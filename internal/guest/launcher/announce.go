//go:build linux

package main

import (
	"encoding/binary"
	"net"
	"slices"

	"golang.org/x/sys/unix"
)

// announceAddress sends a gratuitous ARP request. OVN gives a new instance the address of a deleted one, and answers all other requests itself.
// So a proxy would send to the old MAC address for several seconds. If this fails, neighbours find out after that time.
func announceAddress(name string) {
	device, err := net.InterfaceByName(name)
	address := addressOf(name).Addr()
	if err != nil || !address.Is4() {
		return
	}

	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(fd) }()

	header := []byte{0, 1, 8, 0, 6, 4, 0, 1} // Ethernet, IPv4, the lengths of their addresses, and "request"
	request := slices.Concat(header, []byte(device.HardwareAddr), address.AsSlice(), make([]byte, 6), address.AsSlice())
	everyone := &unix.SockaddrLinklayer{
		Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP)),
		Ifindex:  device.Index, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	}
	_ = unix.Sendto(fd, request, 0, everyone)
}
