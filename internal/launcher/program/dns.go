//go:build linux

package main

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// dockerDNS is Docker's name server, which many configurations of nginx and HAProxy name.
var dockerDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// forwardDNS makes the kernel send what goes to dockerDNS to the real server. A process of ours could not do that beside a service that
// listens on port 53 itself. It does what these commands would:
//
//	ip route add local 127.0.0.11 dev lo src OWN table local
//	nft add table launcher
//	nft add chain launcher dns '{ type nat hook output priority 0; }'
//	nft add rule launcher dns ip daddr 127.0.0.11 th dport 53 dnat to SERVER
func forwardDNS(own, server netip.Addr) error {
	const loopback = 1 // its index
	route := []byte{unix.AF_INET, 32, 0, 0, unix.RT_TABLE_LOCAL, unix.RTPROT_BOOT, unix.RT_SCOPE_HOST, unix.RTN_LOCAL, 0, 0, 0, 0}
	err := send(unix.NETLINK_ROUTE, message(unix.RTM_NEWROUTE, route, field(unix.RTA_DST, dockerDNS.AsSlice()),
		field(unix.RTA_OIF, binary.NativeEndian.AppendUint32(nil, loopback)), field(unix.RTA_PREFSRC, own.AsSlice())))
	if err != nil {
		return err
	}
	const table, chain, nft = "launcher", "dns", unix.NFNL_SUBSYS_NFTABLES << 8
	batch, ip := []byte{0, 0, 0, unix.NFNL_SUBSYS_NFTABLES}, []byte{unix.NFPROTO_IPV4, 0, 0, 0}
	return send(unix.NETLINK_NETFILTER,
		message(unix.NFNL_MSG_BATCH_BEGIN, batch),
		message(nft|unix.NFT_MSG_NEWTABLE, ip, text(unix.NFTA_TABLE_NAME, table)),
		message(nft|unix.NFT_MSG_NEWCHAIN, ip, text(unix.NFTA_CHAIN_TABLE, table), text(unix.NFTA_CHAIN_NAME, chain), text(unix.NFTA_CHAIN_TYPE, "nat"),
			nested(unix.NFTA_CHAIN_HOOK, number(unix.NFTA_HOOK_HOOKNUM, unix.NF_INET_LOCAL_OUT), number(unix.NFTA_HOOK_PRIORITY, 0))),
		message(nft|unix.NFT_MSG_NEWRULE, ip, text(unix.NFTA_RULE_TABLE, table), text(unix.NFTA_RULE_CHAIN, chain), nested(unix.NFTA_RULE_EXPRESSIONS,
			matches(unix.NFT_PAYLOAD_NETWORK_HEADER, 16, dockerDNS.AsSlice()),
			matches(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2, []byte{0, 53}),
			expression("immediate", number(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_1), data(unix.NFTA_IMMEDIATE_DATA, server.AsSlice())),
			expression("nat", number(unix.NFTA_NAT_TYPE, unix.NFT_NAT_DNAT), number(unix.NFTA_NAT_FAMILY, unix.NFPROTO_IPV4),
				number(unix.NFTA_NAT_REG_ADDR_MIN, unix.NFT_REG_1)))),
		message(unix.NFNL_MSG_BATCH_END, batch))
}

// matches returns the expressions that compare a part of a packet's header with a value.
func matches(header, offset int, value []byte) []byte {
	return slices.Concat(
		expression("payload", number(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1), number(unix.NFTA_PAYLOAD_BASE, header),
			number(unix.NFTA_PAYLOAD_OFFSET, offset), number(unix.NFTA_PAYLOAD_LEN, len(value))),
		expression("cmp", number(unix.NFTA_CMP_SREG, unix.NFT_REG_1), number(unix.NFTA_CMP_OP, unix.NFT_CMP_EQ), data(unix.NFTA_CMP_DATA, value)))
}

func expression(name string, fields ...[]byte) []byte {
	return nested(unix.NFTA_LIST_ELEM, text(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, fields...))
}

func data(kind uint16, value []byte) []byte { return nested(kind, field(unix.NFTA_DATA_VALUE, value)) }

func text(kind uint16, value string) []byte { return field(kind, []byte(value+"\x00")) }

func number(kind uint16, value int) []byte {
	return field(kind, binary.BigEndian.AppendUint32(nil, uint32(value)))
}

func nested(kind uint16, fields ...[]byte) []byte {
	return field(kind|unix.NLA_F_NESTED, slices.Concat(fields...))
}

func field(kind uint16, value []byte) []byte {
	header, _ := binary.Append(nil, binary.NativeEndian, unix.NlAttr{Len: uint16(unix.SizeofNlAttr + len(value)), Type: kind})
	return slices.Concat(header, value, make([]byte, -len(value)&3))
}

func message(kind uint16, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	header, _ := binary.Append(nil, binary.NativeEndian,
		unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + len(body)), Type: kind, Flags: unix.NLM_F_REQUEST | unix.NLM_F_CREATE})
	return append(header, body...)
}

// send passes messages to the kernel. That handles them during the call, and answers only if one fails.
func send(protocol int, messages ...[]byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // the answer has the result
	if _, err := unix.Write(fd, slices.Concat(messages...)); err != nil {
		return err
	}
	answer := make([]byte, unix.SizeofNlMsghdr+4)
	if n, _ := unix.Read(fd, answer); n == len(answer) {
		return syscall.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:])))
	}
	return nil
}
