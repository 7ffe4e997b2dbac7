//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file keeps a published port working while the replica that receives its connections is not ready.
//
// All replicas on a node have a NAT rule for the port, but the kernel uses only the rule of the replica that started last. While that replica is not ready,
// it forwards new connections to a sibling (another replica on the node). It rewrites only the destination, so the sibling still sees the client's address.
// The sibling recognizes such a connection by the source MAC address of its packets, and routes the replies back through the forwarding replica.
//
// Every replica can have either role, so it installs the rules for both. Replicas learn each other's state from beacons, which are periodic broadcasts.

// siblingTTL is how long the return route through a sibling is kept after its last beacon. It is long, because a silent sibling may merely be frozen
// for a backup.
const siblingTTL = time.Hour

var (
	handoverChain = nftChain{name: "handover", kind: "nat", hook: unix.NF_INET_PRE_ROUTING} // forwards new connections to a sibling
	arrivalChain  = nftChain{name: "arrivals", kind: "filter", hook: unix.NF_INET_LOCAL_IN} // marks the connections that a sibling has forwarded
	replyChain    = nftChain{name: "answers", kind: "route", hook: unix.NF_INET_LOCAL_OUT}  // copies that mark to the replies, which selects their route
)

// handover records the firewall rules and routes that have been installed.
type handover struct {
	rules          map[nftChain][][]byte // the encoded rules of each chain; nil until enableForwarding has run
	hasReturnRoute map[netip.Addr]bool   // the siblings that have a return route
	canTakeOver    bool                  // this replica can accept forwarded connections, because it has a return route through every sibling
	hasFailed      bool                  // an update has failed, so no more are tried
}

// update adjusts the rules to the readiness of this replica and its siblings. It does nothing if there have never been published ports. After an error it
// never tries again, and the replica keeps its connections.
func (h *handover) update(l netInterface, ports []launcher.Ports, ready bool, siblings []sibling) {
	if h.hasFailed || (len(ports) == 0 && h.rules == nil) {
		return
	}

	var target netip.Addr // the sibling to forward to; zero while this replica is ready, or no sibling is
	for _, s := range siblings {
		isAvailable := s.TakesOver && time.Since(s.receivedAt) < launcher.BeaconLife // its latest beacon says so, and is recent
		if !ready && isAvailable {
			target = s.Address
		}
	}

	err := h.enableForwarding()
	if err == nil {
		err = errors.Join(h.routeRepliesBack(l, siblings), h.setRulesIfChanged(handoverChain, forwardingRules(target, l, ports)))
	}
	warnOnError("share the published ports with the other replicas", err)
	h.hasFailed = err != nil
	h.canTakeOver = err == nil && len(ports) > 0
}

// enableForwarding turns on packet forwarding in the container's network namespace, on the first call. It turns off ICMP redirects, which would tell the
// sibling to send its replies past this replica.
func (h *handover) enableForwarding() error {
	if h.rules != nil {
		return nil
	}
	h.rules = map[nftChain][][]byte{}
	h.hasReturnRoute = map[netip.Addr]bool{}

	var errs []error
	for key, value := range map[string]string{"eth0/forwarding": "1", "eth0/send_redirects": "0", "all/send_redirects": "0"} {
		errs = append(errs, os.WriteFile("/proc/sys/net/ipv4/conf/"+key, []byte(value), 0))
	}
	return errors.Join(errs...)
}

// setRulesIfChanged replaces the rules of a chain if they have changed.
func (h *handover) setRulesIfChanged(c nftChain, rules [][]byte) error {
	if slices.EqualFunc(h.rules[c], rules, bytes.Equal) {
		return nil
	}
	h.rules[c] = rules
	return c.setRules(rules...)
}

// forwardingRules returns the rules that forward new connections on the ports to target, or nil if there is no target. Connections from the server's own
// address on the bridge are not forwarded, because the provider's health checks come from there and must reach this replica.
func forwardingRules(target netip.Addr, l netInterface, ports []launcher.Ports) (rules [][]byte) {
	if !target.IsValid() || !l.router.IsValid() {
		return nil
	}

	numbers := map[string]byte{"tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP}
	for _, p := range ports {
		// Match the packets to this replica's address and ports, unless they come from the server (l.router) or from target itself.
		rules = append(rules, slices.Concat(
			loadDestination, equals(l.address.Addr().AsSlice()), loadSource, differs(l.router.AsSlice()), differs(target.AsSlice()),
			loadProtocol, equals([]byte{numbers[p.Protocol]}),
			loadDestinationPort, compare(unix.NFT_CMP_GTE, portBytes(p.First)), compare(unix.NFT_CMP_LTE, portBytes(p.First+p.Count-1)),
			dnatTo(target)))
	}
	return rules
}

// siblingMark returns the mark for the connections that a sibling has forwarded. It is also the number of the routing table for their replies.
func siblingMark(s sibling) int {
	// A fixed prefix, and the last two bytes of the sibling's address. The byte in between (resetterBits) belongs to the rules in drain.go,
	// which use the same connection mark to find and reset old keep-alive connections.
	return 0x48<<24 | int(binary.BigEndian.Uint16(s.Address.AsSlice()[2:]))
}

// routeRepliesBack installs the rules and routes that send replies back through the sibling that forwarded the connection.
func (h *handover) routeRepliesBack(l netInterface, siblings []sibling) error {
	var marking, routing [][]byte
	for _, s := range siblings {
		mark := siblingMark(s)
		// Mark the connections that arrive from the sibling's MAC address, and copy that mark to their replies. The first rule preserves
		// resetterBits, and the second ignores them; see siblingMark.
		marking = append(marking, slices.Concat(loadSourceMAC, equals(s.macAddress[:]), loadConnMark, maskAndXor(resetterBits, mark), setConnMark))
		routing = append(routing, slices.Concat(loadConnMark, maskAndXor(^resetterBits, 0), equals(nativeUint32(mark)), setPacketMark))

		if h.hasReturnRoute[s.Address] {
			continue
		}
		h.hasReturnRoute[s.Address] = true
		if err := l.routeMarked(mark, s.Address); err != nil {
			return err
		}
	}
	return errors.Join(h.setRulesIfChanged(arrivalChain, marking), h.setRulesIfChanged(replyChain, routing))
}

// routeMarked routes all packets that have the mark through the neighbour via. The equivalent commands are:
//
//	ip route add default via VIA dev INTERFACE table MARK
//	ip rule add fwmark MARK table MARK
func (l netInterface) routeMarked(mark int, via netip.Addr) error {
	route := []byte{unix.AF_INET, 0, 0, 0, unix.RT_TABLE_UNSPEC, unix.RTPROT_BOOT, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNICAST, 0, 0, 0, 0}
	rule := []byte{unix.AF_INET, 0, 0, 0, unix.RT_TABLE_UNSPEC, 0, 0, unix.FR_ACT_TO_TBL, 0, 0, 0, 0}
	return sendNetlink(unix.NETLINK_ROUTE,
		netlinkMessage(unix.RTM_NEWROUTE, route, field(unix.RTA_TABLE, nativeUint32(mark)), field(unix.RTA_OIF, nativeUint32(l.index)),
			field(unix.RTA_GATEWAY, via.AsSlice())),
		netlinkMessage(unix.RTM_NEWRULE, rule, field(unix.FRA_TABLE, nativeUint32(mark)), field(unix.FRA_FWMARK, nativeUint32(mark))))
}
