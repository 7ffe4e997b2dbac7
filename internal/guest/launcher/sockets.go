//go:build linux

package main

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file lists the container's TCP sockets through the kernel's sock_diag interface, as ss does. The TCP probe and the drain use the list.

// TCP states, as bits that can be combined for readSockets.
const (
	stateEstablished = 1 << unix.BPF_TCP_ESTABLISHED
	stateListening   = 1 << unix.BPF_TCP_LISTEN
)

// socket is a TCP socket of the container.
type socket struct {
	state         int
	localPort     int           // local port
	localAddress  netip.Addr    // local address
	hasUnsent     bool          // the send queue is not empty
	sinceSent     time.Duration // time since data was last sent
	sinceReceived time.Duration // time since data was last received
}

// inetDiagMsg mirrors the kernel's struct inet_diag_msg.
type inetDiagMsg struct {
	Family, State uint8
	_             [2]byte
	Port          [2]byte
	_             [2]byte
	Address       [16]byte
	_             [36]byte
	Unsent        uint32
	_             [8]byte
}

// inetDiagInfo is the attribute INET_DIAG_INFO, which holds a struct tcp_info.
const inetDiagInfo = 2

// readSockets returns the IPv4 and IPv6 TCP sockets that are in one of the given states.
func readSockets(states int) (sockets []socket, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		// struct inet_diag_req_v2: family, protocol, the attributes to return, padding, the states, and an empty socket ID.
		request := slices.Concat([]byte{family, unix.IPPROTO_TCP, 1 << (inetDiagInfo - 1), 0}, nativeUint32(states), make([]byte, 48))
		entries, err := netlinkList(unix.NETLINK_SOCK_DIAG, unix.SOCK_DIAG_BY_FAMILY, request)
		if err != nil {
			return nil, fmt.Errorf("could not list the sockets: %w", err)
		}
		for _, entry := range entries {
			sockets = append(sockets, parseSocket(entry))
		}
	}
	return sockets, nil
}

func parseSocket(entry []byte) socket {
	var d inetDiagMsg
	size, _ := binary.Decode(entry, binary.NativeEndian, &d)
	address := netip.AddrFrom16(d.Address).Unmap()
	if d.Family == unix.AF_INET {
		address = netip.AddrFrom4([4]byte(d.Address[:4]))
	}

	var info unix.TCPInfo
	padded := append(findField(entry[size:], inetDiagInfo), make([]byte, unix.SizeofTCPInfo)...) // older kernels send fewer fields
	info.Last_data_sent = binary.NativeEndian.Uint32(padded[unsafe.Offsetof(info.Last_data_sent):])
	info.Last_data_recv = binary.NativeEndian.Uint32(padded[unsafe.Offsetof(info.Last_data_recv):])

	return socket{
		state: 1 << d.State, localPort: int(binary.BigEndian.Uint16(d.Port[:])), localAddress: address, hasUnsent: d.Unsent > 0,
		sinceSent: time.Duration(info.Last_data_sent) * time.Millisecond, sinceReceived: time.Duration(info.Last_data_recv) * time.Millisecond,
	}
}
