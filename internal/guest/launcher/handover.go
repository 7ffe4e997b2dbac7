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

// All replicas on a node have the NAT of a published port, and the kernel uses that of the one that started last. If that replica is not ready,
// it hands new connections over to a sibling. It changes only their destination, so the sibling sees the client's address. The sibling knows
// such a connection by the MAC address of its packets, and sends its answers back the same way.

// siblingMemory is how long the way back to a silent sibling lasts. It may only be frozen for a backup.
const siblingMemory = time.Hour

var (
	handing   = chain{"handover", "nat", unix.NF_INET_PRE_ROUTING}
	arrivals  = chain{"arrivals", "filter", unix.NF_INET_LOCAL_IN}
	answering = chain{"answers", "route", unix.NF_INET_LOCAL_OUT}
)

// handover remembers the rules that the kernel has got.
type handover struct {
	rules     map[chain][][]byte
	routed    map[netip.Addr]bool
	takesOver bool // it has the way back to all siblings
	failed    bool
}

// update does nothing without ports. After an error, it never tries again, and the replica keeps its connections.
func (h *handover) update(l link, ports []launcher.Ports, ready bool, siblings []sibling) {
	if h.failed || (len(ports) == 0 && h.rules == nil) {
		return
	}

	var heir netip.Addr
	for _, s := range siblings {
		if !ready && s.TakesOver && time.Since(s.heard) < launcher.BeaconLife {
			heir = s.Address
		}
	}

	err := h.prepare()
	if err == nil {
		err = errors.Join(h.answerThrough(l, siblings), h.set(handing, rulesTo(heir, l, ports)))
	}
	note("share the published ports with the other replicas", err)
	h.failed = err != nil
	h.takesOver = err == nil && len(ports) > 0
}

// prepare lets the container's own network forward packets. A redirect would tell the sibling to answer past this replica.
func (h *handover) prepare() error {
	if h.rules != nil {
		return nil
	}
	h.rules = map[chain][][]byte{}
	h.routed = map[netip.Addr]bool{}

	var errs []error
	for key, value := range map[string]string{"eth0/forwarding": "1", "eth0/send_redirects": "0", "all/send_redirects": "0"} {
		errs = append(errs, os.WriteFile("/proc/sys/net/ipv4/conf/"+key, []byte(value), 0))
	}
	return errors.Join(errs...)
}

func (h *handover) set(c chain, rules [][]byte) error {
	if slices.EqualFunc(h.rules[c], rules, bytes.Equal) {
		return nil
	}
	h.rules[c] = rules
	return c.set(rules...)
}

// rulesTo returns no rules without an heir. They leave out the server's address on the bridge, from which a health gate connects.
func rulesTo(heir netip.Addr, l link, ports []launcher.Ports) (rules [][]byte) {
	if !heir.IsValid() || !l.router.IsValid() {
		return nil
	}

	numbers := map[string]byte{"tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP}
	for _, p := range ports {
		rules = append(rules, slices.Concat(
			destination, equals(l.address.Addr().AsSlice()), source, differs(l.router.AsSlice()), differs(heir.AsSlice()),
			protocol, equals([]byte{numbers[p.Protocol]}),
			destinationPort, compare(unix.NFT_CMP_GTE, portBytes(p.First)), compare(unix.NFT_CMP_LTE, portBytes(p.First+p.Count-1)),
			translateTo(heir)))
	}
	return rules
}

// markOf returns the mark of the connections that come through a sibling. It is also the number of their routing table.
func markOf(s sibling) int {
	return 0x48<<24 | int(binary.BigEndian.Uint16(s.Address.AsSlice()[2:]))
}

func (h *handover) answerThrough(l link, siblings []sibling) error {
	var marking, routing [][]byte
	for _, s := range siblings {
		mark := markOf(s)
		marking = append(marking, slices.Concat(sourceMAC, equals(s.mac[:]), connectionMark, bits(roundBits, mark), markConnection))
		routing = append(routing, slices.Concat(connectionMark, bits(^roundBits, 0), equals(native(mark)), markPacket))

		if h.routed[s.Address] {
			continue
		}
		h.routed[s.Address] = true
		if err := l.routeMarked(mark, s.Address); err != nil {
			return err
		}
	}
	return errors.Join(h.set(arrivals, marking), h.set(answering, routing))
}

// routeMarked sends all packets with a mark through a neighbour.
func (l link) routeMarked(mark int, via netip.Addr) error {
	route := []byte{unix.AF_INET, 0, 0, 0, unix.RT_TABLE_UNSPEC, unix.RTPROT_BOOT, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNICAST, 0, 0, 0, 0}
	rule := []byte{unix.AF_INET, 0, 0, 0, unix.RT_TABLE_UNSPEC, 0, 0, unix.FR_ACT_TO_TBL, 0, 0, 0, 0}
	return send(unix.NETLINK_ROUTE,
		message(unix.RTM_NEWROUTE, route, field(unix.RTA_TABLE, native(mark)), field(unix.RTA_OIF, native(l.index)), field(unix.RTA_GATEWAY, via.AsSlice())),
		message(unix.RTM_NEWRULE, rule, field(unix.FRA_TABLE, native(mark)), field(unix.FRA_FWMARK, native(mark))))
}
