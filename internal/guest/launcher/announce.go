//go:build linux

package main

import (
	"encoding/binary"
	"net"
	"slices"

	"golang.org/x/sys/unix"
)

// announceAddress broadcasts a gratuitous ARP request on the named interface, so that neighbours update their ARP caches.
//
// OVN may give a new instance the IP address of a deleted instance, and answers all other ARP requests itself. Without the announcement, a proxy would keep
// sending to the old MAC address for several seconds. Errors are ignored, because that delay is their only consequence.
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
	// The sender's MAC and IP address, then the target's: an unknown MAC address, and again the own IP address.
	request := slices.Concat(header, []byte(device.HardwareAddr), address.AsSlice(), make([]byte, 6), address.AsSlice())
	broadcast := &unix.SockaddrLinklayer{
		Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP)), // in network byte order
		Ifindex:  device.Index, Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	}
	_ = unix.Sendto(fd, request, 0, broadcast)
}
