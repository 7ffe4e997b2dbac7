//go:build linux

package main

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// This file has the parts of nftables that the launcher uses, in the container's own network. A rule is a row of expressions. Each of them
// loads, changes or tests one register.

// chain is a chain in the table of the launcher.
type chain struct {
	name, kind string
	hook       int
}

// set replaces the rules of a chain at once. The chain stays, because connections keep their NAT only as long as there is one for that.
func (c chain) set(rules ...[]byte) error {
	const table, nft = "launcher", unix.NFNL_SUBSYS_NFTABLES << 8
	batch := []byte{0, 0, 0, unix.NFNL_SUBSYS_NFTABLES}
	ip := []byte{unix.NFPROTO_IPV4, 0, 0, 0}
	place := slices.Concat(ip, text(unix.NFTA_RULE_TABLE, table), text(unix.NFTA_RULE_CHAIN, c.name))

	all := [][]byte{
		message(unix.NFNL_MSG_BATCH_BEGIN, batch),
		message(nft|unix.NFT_MSG_NEWTABLE, ip, text(unix.NFTA_TABLE_NAME, table)),
		message(nft|unix.NFT_MSG_NEWCHAIN, ip, text(unix.NFTA_CHAIN_TABLE, table), text(unix.NFTA_CHAIN_NAME, c.name), text(unix.NFTA_CHAIN_TYPE, c.kind),
			nested(unix.NFTA_CHAIN_HOOK, number(unix.NFTA_HOOK_HOOKNUM, c.hook), number(unix.NFTA_HOOK_PRIORITY, 0))),
		message(nft|unix.NFT_MSG_DELRULE, place),
	}
	for _, rule := range slices.Backward(rules) { // each goes to the front
		all = append(all, message(nft|unix.NFT_MSG_NEWRULE, place, nested(unix.NFTA_RULE_EXPRESSIONS, rule)))
	}
	return send(unix.NETLINK_NETFILTER, append(all, message(unix.NFNL_MSG_BATCH_END, batch))...)
}

func expression(name string, fields ...[]byte) []byte {
	return nested(unix.NFTA_LIST_ELEM, text(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, fields...))
}

// innerHeader selects the data after the header of TCP. Linux has it since 5.16.
const innerHeader = 3

// These load a part of a packet, or a fact about it.
var (
	sourceMAC       = payload(unix.NFT_PAYLOAD_LL_HEADER, 6, 6)
	protocol        = payload(unix.NFT_PAYLOAD_NETWORK_HEADER, 9, 1)
	source          = payload(unix.NFT_PAYLOAD_NETWORK_HEADER, 12, 4)
	destination     = payload(unix.NFT_PAYLOAD_NETWORK_HEADER, 16, 4)
	destinationPort = payload(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2)
	firstBytes      = payload(innerHeader, 0, 4)
	inputDevice     = expression("meta", number(unix.NFTA_META_DREG, unix.NFT_REG_1), number(unix.NFTA_META_KEY, unix.NFT_META_IIF))
	connectionState = expression("ct", number(unix.NFTA_CT_DREG, unix.NFT_REG_1), number(unix.NFTA_CT_KEY, unix.NFT_CT_STATE))
	connectionMark  = expression("ct", number(unix.NFTA_CT_DREG, unix.NFT_REG_1), number(unix.NFTA_CT_KEY, unix.NFT_CT_MARK))
)

// These act.
var (
	markConnection = expression("ct", number(unix.NFTA_CT_SREG, unix.NFT_REG_1), number(unix.NFTA_CT_KEY, unix.NFT_CT_MARK))
	markPacket     = expression("meta", number(unix.NFTA_META_SREG, unix.NFT_REG_1), number(unix.NFTA_META_KEY, unix.NFT_META_MARK))
	reset          = expression("reject", number(unix.NFTA_REJECT_TYPE, unix.NFT_REJECT_TCP_RST))
)

func payload(header, offset, length int) []byte {
	return expression("payload", number(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1), number(unix.NFTA_PAYLOAD_BASE, header),
		number(unix.NFTA_PAYLOAD_OFFSET, offset), number(unix.NFTA_PAYLOAD_LEN, length))
}

func compare(operator int, value []byte) []byte {
	return expression("cmp", number(unix.NFTA_CMP_SREG, unix.NFT_REG_1), number(unix.NFTA_CMP_OP, operator), data(unix.NFTA_CMP_DATA, value))
}

func equals(value []byte) []byte { return compare(unix.NFT_CMP_EQ, value) }

func differs(value []byte) []byte { return compare(unix.NFT_CMP_NEQ, value) }

// bits keeps some bits of the register, and then flips others.
func bits(keep, flip int) []byte {
	return expression("bitwise", number(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1), number(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1),
		number(unix.NFTA_BITWISE_LEN, 4), data(unix.NFTA_BITWISE_MASK, native(keep)), data(unix.NFTA_BITWISE_XOR, native(flip)))
}

// translateTo gives a connection another destination.
func translateTo(address netip.Addr) []byte {
	return slices.Concat(
		expression("immediate", number(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_1), data(unix.NFTA_IMMEDIATE_DATA, address.AsSlice())),
		expression("nat", number(unix.NFTA_NAT_TYPE, unix.NFT_NAT_DNAT), number(unix.NFTA_NAT_FAMILY, unix.NFPROTO_IPV4),
			number(unix.NFTA_NAT_REG_ADDR_MIN, unix.NFT_REG_1)))
}

func portBytes(port int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(port)) }
