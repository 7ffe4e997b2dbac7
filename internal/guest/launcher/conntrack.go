//go:build linux

package main

import (
	"errors"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// These are from linux/netfilter/nfnetlink_conntrack.h and nf_conntrack_tcp.h.
const (
	getFlows   = unix.NFNL_SUBSYS_CTNETLINK<<8 | 1
	deleteFlow = unix.NFNL_SUBSYS_CTNETLINK<<8 | 2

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

// trackedFlow is a flow with the kernel's entry for it.
type trackedFlow struct {
	nat.Flow
	entry []byte
}

// eachFlow leaves out the connections that were closed in order, whose entries yield to a new one, and those in a zone, which belong to OVN.
func eachFlow(visit func(trackedFlow)) error {
	return dumpEach(unix.NETLINK_NETFILTER, getFlows, make([]byte, netfilterHeader), func(entry []byte) {
		fields := entry[netfilterHeader:]
		state := byteFrom(findField(findField(findField(fields, ctaProtoinfo), ctaProtoinfoTCP), ctaProtoinfoTCPState))
		if state == tcpTimeWait || findField(fields, ctaZone) != nil {
			return
		}

		original := findField(fields, ctaTupleOrig)
		f := nat.Flow{Original: directionOf(original), Reply: directionOf(findField(fields, ctaTupleReply))}
		f.Protocol = byteFrom(findField(findField(original, ctaTupleProto), ctaProtoNum))
		f.IsConnected = f.Protocol == unix.IPPROTO_TCP && state != tcpSynSent && state != tcpClose
		visit(trackedFlow{f, entry})
	})
}

func directionOf(tuple []byte) nat.Direction {
	addresses, ports := findField(tuple, ctaTupleIP), findField(tuple, ctaTupleProto)
	end := func(four, six, port uint16) netip.AddrPort {
		address, _ := netip.AddrFromSlice(slices.Concat(findField(addresses, four), findField(addresses, six)))
		return netip.AddrPortFrom(address, portFrom(findField(ports, port)))
	}
	return nat.Direction{From: end(ctaIPv4Src, ctaIPv6Src, ctaProtoSrcPort), To: end(ctaIPv4Dst, ctaIPv6Dst, ctaProtoDstPort)}
}

func byteFrom(value []byte) byte {
	if len(value) == 0 {
		return 0
	}
	return value[0]
}

// forget deletes entries, but no newer ones that have the same addresses.
func forget(flows []trackedFlow) error {
	for batch := range slices.Chunk(flows, 100) {
		var messages [][]byte
		for _, f := range batch {
			header, fields := f.entry[:netfilterHeader], f.entry[netfilterHeader:]
			tuple := nested(ctaTupleOrig, findField(fields, ctaTupleOrig))
			messages = append(messages, message(deleteFlow, header, tuple, field(ctaID, findField(fields, ctaID))))
		}
		if err := send(unix.NETLINK_NETFILTER, messages...); err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return nil
}
