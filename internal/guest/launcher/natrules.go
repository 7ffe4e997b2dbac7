//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// This file is part of the NAT cleaner, which runs on the server. It reads and parses the nftables rules that Incus 6.0 and 7.0 create for proxy
// devices and network forwards, such as:
//
//	ip daddr 192.168.1.10 udp dport 53 dnat ip to 172.16.0.2:53

// netfilterHeaderSize is the size of the header (struct nfgenmsg) that precedes the fields of a netfilter message.
const netfilterHeaderSize = 4

// readPortRules returns the DNAT rules of all published ports on the server.
func readPortRules() (all []nat.Rule, err error) {
	request := slices.Concat([]byte{unix.NFPROTO_INET, 0, 0, 0}, stringField(unix.NFTA_RULE_TABLE, "incus"))
	err = netlinkListEach(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETRULE, request, func(entry []byte) {
		fields := entry[netfilterHeaderSize:]
		if !bytes.Contains(findField(fields, unix.NFTA_RULE_CHAIN), []byte(launcher.PortChain)) {
			return
		}
		if r := parsePortRule(findField(fields, unix.NFTA_RULE_EXPRESSIONS)); r.Target.IsValid() {
			all = append(all, r)
		}
	})
	return all, err
}

// parsePortRule converts the expressions of an nftables rule into a nat.Rule. It doesn't decode packet offsets or registers, and distinguishes ports from
// addresses by the size of each value.
func parsePortRule(expressions []byte) (r nat.Rule) {
	loaded := "" // name of the expression that loaded the value for the next comparison
	for _, expr := range eachField(expressions) {
		fields := findField(expr, unix.NFTA_EXPR_DATA)
		value := func(kind uint16) []byte { return findField(findField(fields, kind), unix.NFTA_DATA_VALUE) }

		switch name := unix.ByteSliceToString(findField(expr, unix.NFTA_EXPR_NAME)); name {
		case "cmp":
			r = withMatch(r, loaded, value(unix.NFTA_CMP_DATA))
		case "range":
			r = withMatch(r, loaded, value(unix.NFTA_RANGE_FROM_DATA))
			r = withMatch(r, loaded, value(unix.NFTA_RANGE_TO_DATA))
		case "immediate":
			r = withTarget(r, value(unix.NFTA_IMMEDIATE_DATA))
		default:
			loaded = name
		}
	}
	return r
}

// withMatch records a value that the rule compares the packet with, as the rule's protocol, address, first port or last port. loaded names the expression
// that has loaded the other side of the comparison.
func withMatch(r nat.Rule, loaded string, value []byte) nat.Rule {
	address, isAddress := netip.AddrFromSlice(value)
	switch {
	case loaded == "meta" && len(value) == 1 && r.First == 0: // the protocol is the last one-byte "meta" match before the port
		r.Protocol = value[0]
	case loaded != "payload": // addresses and ports are loaded from the packet's payload
	case isAddress:
		r.Address = address
	case r.First == 0:
		r.First = parsePort(value)
		r.Last = r.First
	default:
		r.Last = parsePort(value)
	}
	return r
}

// withTarget records a value as the address or the port that the rule translates to.
func withTarget(r nat.Rule, value []byte) nat.Rule {
	if address, isAddress := netip.AddrFromSlice(value); isAddress {
		r.Target = address
	} else {
		r.TargetPort = parsePort(value)
	}
	return r
}

// parsePort decodes a port in network byte order. It returns 0 if value has the wrong size.
func parsePort(value []byte) uint16 {
	if len(value) != 2 {
		return 0
	}
	return binary.BigEndian.Uint16(value)
}
