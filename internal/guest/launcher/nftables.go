//go:build linux

package main

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// This file builds the nftables rules that the launcher installs in the container's own network namespace.
//
// A rule is a concatenation of encoded expressions, each of which loads, changes or tests register 1. For example, loadDestination followed by
// equals(address) matches the packets that are sent to address.

// nftChain is a base chain in the launcher's nftables table. kind is the chain type, such as "filter" or "nat".
type nftChain struct {
	name, kind string
	hook       int
	hasIPv6    bool // the chain sees the packets of both IP versions
}

// setRules creates the chain if necessary, and atomically replaces its rules. An empty chain is not deleted, because existing connections keep their
// address translation only while a NAT chain exists.
func (c nftChain) setRules(rules ...[]byte) error {
	const table, nft = "launcher", unix.NFNL_SUBSYS_NFTABLES << 8
	// These are netfilter headers (struct nfgenmsg): a family, a version, and two bytes that name the subsystem of a batch.
	batchHeader := []byte{0, 0, 0, unix.NFNL_SUBSYS_NFTABLES}
	header := []byte{unix.NFPROTO_IPV4, 0, 0, 0}
	if c.hasIPv6 {
		header[0] = unix.NFPROTO_INET
	}
	chainAddress := slices.Concat(header, stringField(unix.NFTA_RULE_TABLE, table), stringField(unix.NFTA_RULE_CHAIN, c.name))

	all := [][]byte{
		netlinkMessage(unix.NFNL_MSG_BATCH_BEGIN, batchHeader),
		netlinkMessage(nft|unix.NFT_MSG_NEWTABLE, header, stringField(unix.NFTA_TABLE_NAME, table)),
		netlinkMessage(nft|unix.NFT_MSG_NEWCHAIN, header, stringField(unix.NFTA_CHAIN_TABLE, table), stringField(unix.NFTA_CHAIN_NAME, c.name),
			stringField(unix.NFTA_CHAIN_TYPE, c.kind),
			nestedField(unix.NFTA_CHAIN_HOOK, numberField(unix.NFTA_HOOK_HOOKNUM, c.hook), numberField(unix.NFTA_HOOK_PRIORITY, 0))),
		netlinkMessage(nft|unix.NFT_MSG_DELRULE, chainAddress), // without a rule's handle, this deletes all rules of the chain
	}
	for _, rule := range slices.Backward(rules) { // each rule is inserted at the front
		all = append(all, netlinkMessage(nft|unix.NFT_MSG_NEWRULE, chainAddress, nestedField(unix.NFTA_RULE_EXPRESSIONS, rule)))
	}
	return sendNetlink(unix.NETLINK_NETFILTER, append(all, netlinkMessage(unix.NFNL_MSG_BATCH_END, batchHeader))...)
}

// expression encodes one expression of a rule.
func expression(name string, fields ...[]byte) []byte {
	return nestedField(unix.NFTA_LIST_ELEM, stringField(unix.NFTA_EXPR_NAME, name), nestedField(unix.NFTA_EXPR_DATA, fields...))
}

// innerHeader is the payload base for the data after the TCP header. It requires Linux 5.16.
const innerHeader = 3

// These expressions load a part of a packet, or its metadata, into the register.
var (
	loadSourceMAC       = loadPayload(unix.NFT_PAYLOAD_LL_HEADER, 6, 6)
	loadProtocol        = loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, 9, 1)
	loadSource          = loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, 12, 4)
	loadDestination     = loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, 16, 4)
	loadDestinationPort = loadPayload(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2)
	loadFirstBytes      = loadPayload(innerHeader, 0, 4)
	loadTTL             = loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, 8, 1)
	loadHopLimit        = loadPayload(unix.NFT_PAYLOAD_NETWORK_HEADER, 7, 1)
	loadInputDevice     = loadMeta(unix.NFT_META_IIF)
	loadOutputDevice    = loadMeta(unix.NFT_META_OIF)
	loadConnDirection   = expression("ct", numberField(unix.NFTA_CT_DREG, unix.NFT_REG_1), numberField(unix.NFTA_CT_KEY, unix.NFT_CT_DIRECTION))
	loadConnState       = expression("ct", numberField(unix.NFTA_CT_DREG, unix.NFT_REG_1), numberField(unix.NFTA_CT_KEY, unix.NFT_CT_STATE))
	loadConnMark        = expression("ct", numberField(unix.NFTA_CT_DREG, unix.NFT_REG_1), numberField(unix.NFTA_CT_KEY, unix.NFT_CT_MARK))
)

// These expressions let a rule continue only for some packets.
var (
	isIPv4  = slices.Concat(loadMeta(unix.NFT_META_NFPROTO), equals([]byte{unix.NFPROTO_IPV4}))
	isIPv6  = slices.Concat(loadMeta(unix.NFT_META_NFPROTO), equals([]byte{unix.NFPROTO_IPV6}))
	isReply = slices.Concat(loadConnDirection, equals([]byte{1})) // the packet goes to the side that has opened the connection
)

// These expressions are actions. The first two store the register as a mark.
var (
	setConnMark     = expression("ct", numberField(unix.NFTA_CT_SREG, unix.NFT_REG_1), numberField(unix.NFTA_CT_KEY, unix.NFT_CT_MARK))
	setPacketMark   = expression("meta", numberField(unix.NFTA_META_SREG, unix.NFT_REG_1), numberField(unix.NFTA_META_KEY, unix.NFT_META_MARK))
	rejectWithReset = expression("reject", numberField(unix.NFTA_REJECT_TYPE, unix.NFT_REJECT_TCP_RST))
	drop            = verdict(0)
	accept          = verdict(1)
)

// verdict ends the chain with one of netfilter's codes.
func verdict(code int) []byte {
	data := nestedField(unix.NFTA_IMMEDIATE_DATA, nestedField(unix.NFTA_DATA_VERDICT, numberField(unix.NFTA_VERDICT_CODE, code)))
	return expression("immediate", numberField(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT), data)
}

func loadMeta(key int) []byte {
	return expression("meta", numberField(unix.NFTA_META_DREG, unix.NFT_REG_1), numberField(unix.NFTA_META_KEY, key))
}

func hasProtocol(number byte) []byte {
	return slices.Concat(loadMeta(unix.NFT_META_L4PROTO), equals([]byte{number}))
}

// hasTCPFlags matches the TCP packets in which, of the flags in mask, exactly those in set are set.
func hasTCPFlags(mask, set byte) []byte {
	const offset = 12 // of the four bytes whose second has the flags
	keep := int(binary.NativeEndian.Uint32([]byte{0, mask, 0, 0}))
	return slices.Concat(hasProtocol(unix.IPPROTO_TCP), loadPayload(unix.NFT_PAYLOAD_TRANSPORT_HEADER, offset, 4), maskAndXor(keep, 0),
		equals([]byte{0, set, 0, 0}))
}

// loadPayload loads length bytes of a packet, starting at offset in the given header.
func loadPayload(header, offset, length int) []byte {
	return expression("payload", numberField(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1), numberField(unix.NFTA_PAYLOAD_BASE, header),
		numberField(unix.NFTA_PAYLOAD_OFFSET, offset), numberField(unix.NFTA_PAYLOAD_LEN, length))
}

// compare lets the rule continue only if the comparison of the register with value is true.
func compare(operator int, value []byte) []byte {
	return expression("cmp", numberField(unix.NFTA_CMP_SREG, unix.NFT_REG_1), numberField(unix.NFTA_CMP_OP, operator), dataField(unix.NFTA_CMP_DATA, value))
}

func equals(value []byte) []byte { return compare(unix.NFT_CMP_EQ, value) }

func differs(value []byte) []byte { return compare(unix.NFT_CMP_NEQ, value) }

// maskAndXor sets the register to (register & keep) ^ flip.
func maskAndXor(keep, flip int) []byte {
	return expression("bitwise", numberField(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1), numberField(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1),
		numberField(unix.NFTA_BITWISE_LEN, 4), dataField(unix.NFTA_BITWISE_MASK, nativeUint32(keep)), dataField(unix.NFTA_BITWISE_XOR, nativeUint32(flip)))
}

// dnatTo changes the destination address of a connection.
func dnatTo(address netip.Addr) []byte {
	return slices.Concat(
		expression("immediate", numberField(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_1), dataField(unix.NFTA_IMMEDIATE_DATA, address.AsSlice())),
		expression("nat", numberField(unix.NFTA_NAT_TYPE, unix.NFT_NAT_DNAT), numberField(unix.NFTA_NAT_FAMILY, unix.NFPROTO_IPV4),
			numberField(unix.NFTA_NAT_REG_ADDR_MIN, unix.NFT_REG_1)))
}

// dnatToPort changes the destination address and port of a connection.
func dnatToPort(address netip.Addr, port int) []byte {
	return slices.Concat(
		expression("immediate", numberField(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_1), dataField(unix.NFTA_IMMEDIATE_DATA, address.AsSlice())),
		expression("immediate", numberField(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_2), dataField(unix.NFTA_IMMEDIATE_DATA, portBytes(port))),
		expression("nat", numberField(unix.NFTA_NAT_TYPE, unix.NFT_NAT_DNAT), numberField(unix.NFTA_NAT_FAMILY, unix.NFPROTO_IPV4),
			numberField(unix.NFTA_NAT_REG_ADDR_MIN, unix.NFT_REG_1), numberField(unix.NFTA_NAT_REG_PROTO_MIN, unix.NFT_REG_2)))
}

// portBytes encodes a 16-bit number in network byte order.
func portBytes(port int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(port)) }
