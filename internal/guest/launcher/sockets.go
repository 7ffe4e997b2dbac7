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

// States of TCP, as bits.
const (
	established = 1 << unix.BPF_TCP_ESTABLISHED
	listening   = 1 << unix.BPF_TCP_LISTEN
)

// socket is a TCP socket of the container.
type socket struct {
	state      int
	port       int
	address    netip.Addr
	hasUnsent  bool
	sinceSent  time.Duration
	sinceHeard time.Duration
}

// diagnosis is struct inet_diag_msg.
type diagnosis struct {
	Family, State uint8
	_             [2]byte
	Port          [2]byte
	_             [2]byte
	Address       [16]byte
	_             [36]byte
	Unsent        uint32
	_             [8]byte
}

// tcpInfo is the attribute INET_DIAG_INFO.
const tcpInfo = 2

// readSockets returns the sockets with some states, as ss does.
func readSockets(states int) (sockets []socket, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		request := slices.Concat([]byte{family, unix.IPPROTO_TCP, 1 << (tcpInfo - 1), 0}, native(states), make([]byte, 48))
		answers, err := dump(unix.NETLINK_SOCK_DIAG, unix.SOCK_DIAG_BY_FAMILY, request)
		if err != nil {
			return nil, fmt.Errorf("could not list the sockets: %w", err)
		}
		for _, answer := range answers {
			sockets = append(sockets, parseSocket(answer))
		}
	}
	return sockets, nil
}

func parseSocket(answer []byte) socket {
	var d diagnosis
	size, _ := binary.Decode(answer, binary.NativeEndian, &d)
	address := netip.AddrFrom16(d.Address).Unmap()
	if d.Family == unix.AF_INET {
		address = netip.AddrFrom4([4]byte(d.Address[:4]))
	}

	var info unix.TCPInfo
	padded := append(findField(answer[size:], tcpInfo), make([]byte, unix.SizeofTCPInfo)...) // an earlier kernel has fewer fields
	info.Last_data_sent = binary.NativeEndian.Uint32(padded[unsafe.Offsetof(info.Last_data_sent):])
	info.Last_data_recv = binary.NativeEndian.Uint32(padded[unsafe.Offsetof(info.Last_data_recv):])

	return socket{
		state: 1 << d.State, port: int(binary.BigEndian.Uint16(d.Port[:])), address: address, hasUnsent: d.Unsent > 0,
		sinceSent: time.Duration(info.Last_data_sent) * time.Millisecond, sinceHeard: time.Duration(info.Last_data_recv) * time.Millisecond,
	}
}
