//go:build linux

package main

import (
	"errors"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// This file lists and deletes entries of the kernel's connection tracking table through netlink. The NAT cleaner uses it on the server to remove the
// entries that package nat finds stale.

// These constants are from linux/netfilter/nfnetlink_conntrack.h and nf_conntrack_tcp.h.
const (
	msgGetFlows   = unix.NFNL_SUBSYS_CTNETLINK<<8 | 1
	msgDeleteFlow = unix.NFNL_SUBSYS_CTNETLINK<<8 | 2

	ctaTupleOrig  = 1
	ctaTupleReply = 2
	ctaProtoinfo  = 4
	ctaID         = 12
	ctaZone       = 18

	ctaTupleIP    = 1
	ctaTupleProto = 2

	ctaIPv4Src = 1
	ctaIPv4Dst = 2
	ctaIPv6Src = 3
	ctaIPv6Dst = 4

	ctaProtoNum     = 1
	ctaProtoSrcPort = 2
	ctaProtoDstPort = 3

	ctaProtoinfoTCP      = 1
	ctaProtoinfoTCPState = 1

	tcpSynSent  = 1
	tcpTimeWait = 7
	tcpClose    = 8
)

// trackedFlow is a parsed flow together with the kernel's raw entry, which is needed to delete it.
type trackedFlow struct {
	nat.Flow
	entry []byte
}

// eachFlow calls visit for each tracked flow. It skips TCP connections in TIME_WAIT, because a new connection replaces their entries anyway, and flows in a
// conntrack zone, which belong to OVN.
func eachFlow(visit func(trackedFlow)) error {
	allFamilies := make([]byte, netfilterHeaderSize) // a request without a filter
	return netlinkListEach(unix.NETLINK_NETFILTER, msgGetFlows, allFamilies, func(entry []byte) {
		fields := entry[netfilterHeaderSize:]
		state := firstByte(findField(findField(findField(fields, ctaProtoinfo), ctaProtoinfoTCP), ctaProtoinfoTCPState))
		if state == tcpTimeWait || findField(fields, ctaZone) != nil {
			return
		}

		original := findField(fields, ctaTupleOrig)
		f := nat.Flow{Original: directionOf(original), Reply: directionOf(findField(fields, ctaTupleReply))}
		f.Protocol = firstByte(findField(findField(original, ctaTupleProto), ctaProtoNum))
		f.IsConnected = f.Protocol == unix.IPPROTO_TCP && state != tcpSynSent && state != tcpClose
		visit(trackedFlow{f, entry})
	})
}

// directionOf parses a conntrack tuple, which holds the addresses and ports of one direction of a flow.
func directionOf(tuple []byte) nat.Direction {
	addresses, ports := findField(tuple, ctaTupleIP), findField(tuple, ctaTupleProto)
	// A tuple has either the IPv4 field or the IPv6 field, so their concatenation is the address.
	end := func(four, six, port uint16) netip.AddrPort {
		address, _ := netip.AddrFromSlice(slices.Concat(findField(addresses, four), findField(addresses, six)))
		return netip.AddrPortFrom(address, parsePort(findField(ports, port)))
	}
	return nat.Direction{From: end(ctaIPv4Src, ctaIPv6Src, ctaProtoSrcPort), To: end(ctaIPv4Dst, ctaIPv6Dst, ctaProtoDstPort)}
}

// firstByte returns the value of a one-byte field, or 0 if the field is missing.
func firstByte(value []byte) byte {
	if len(value) == 0 {
		return 0
	}
	return value[0]
}

// deleteFlows deletes the entries of the flows. Each request includes the entry's ID, so that a newer entry with the same addresses is not deleted.
func deleteFlows(flows []trackedFlow) error {
	const batchSize = 100
	for batch := range slices.Chunk(flows, batchSize) {
		var messages [][]byte
		for _, f := range batch {
			header, fields := f.entry[:netfilterHeaderSize], f.entry[netfilterHeaderSize:]
			tuple := nestedField(ctaTupleOrig, findField(fields, ctaTupleOrig))
			messages = append(messages, netlinkMessage(msgDeleteFlow, header, tuple, field(ctaID, findField(fields, ctaID))))
		}
		if err := sendNetlink(unix.NETLINK_NETFILTER, messages...); err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return nil
}
