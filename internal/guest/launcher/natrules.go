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

// This file reads the rules that Incus 6.0 and 7.0 make for proxy devices and for forwards, such as:
//
//	ip daddr 192.168.1.10 udp dport 53 dnat ip to 172.16.0.2:53

// netfilterHeader is the size of what comes before the fields of a message.
const netfilterHeader = 4

func readPortRules() (all []nat.Rule, err error) {
	request := slices.Concat([]byte{unix.NFPROTO_INET, 0, 0, 0}, text(unix.NFTA_RULE_TABLE, "incus"))
	err = dumpEach(unix.NETLINK_NETFILTER, unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETRULE, request, func(entry []byte) {
		fields := entry[netfilterHeader:]
		if !bytes.Contains(findField(fields, unix.NFTA_RULE_CHAIN), []byte(launcher.PortChain)) {
			return
		}
		if r := parsePortRule(findField(fields, unix.NFTA_RULE_EXPRESSIONS)); r.Target.IsValid() {
			all = append(all, r)
		}
	})
	return all, err
}

// parsePortRule tells ports from addresses by their sizes.
func parsePortRule(expressions []byte) (r nat.Rule) {
	loaded := "" // the expression whose result is compared
	for _, one := range eachField(expressions) {
		fields := findField(one, unix.NFTA_EXPR_DATA)
		value := func(kind uint16) []byte { return findField(findField(fields, kind), unix.NFTA_DATA_VALUE) }

		switch name := unix.ByteSliceToString(findField(one, unix.NFTA_EXPR_NAME)); name {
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

func withMatch(r nat.Rule, loaded string, value []byte) nat.Rule {
	address, isAddress := netip.AddrFromSlice(value)
	switch {
	case loaded == "meta" && len(value) == 1 && r.First == 0: // the protocol comes just before its port
		r.Protocol = value[0]
	case loaded != "payload":
	case isAddress:
		r.Address = address
	case r.First == 0:
		r.First = portFrom(value)
		r.Last = r.First
	default:
		r.Last = portFrom(value)
	}
	return r
}

func withTarget(r nat.Rule, value []byte) nat.Rule {
	if address, isAddress := netip.AddrFromSlice(value); isAddress {
		r.Target = address
	} else {
		r.TargetPort = portFrom(value)
	}
	return r
}

func portFrom(value []byte) uint16 {
	if len(value) != 2 {
		return 0
	}
	return binary.BigEndian.Uint16(value)
}
