package network

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file builds the anti-spoofing rule of a bridge. The firewalls of other bridges admit packets by source address, and a server without rp_filter
// doesn't verify that address. Each bridge therefore drops outgoing packets whose source is outside its own subnets.

// antiSpoofingRule is the description by which the rule is recognized in an ACL.
const antiSpoofingRule = "not an address of this bridge"

func isAntiSpoofingRule(rule incus.NetworkACLRule) bool { return rule.Description == antiSpoofingRule }

// setAntiSpoofingRule adds the rule to acl, or updates it. Subnets in the bridge's ipv4.routes count as its own, so that the user can add subnets
// such as that of a VPN's clients.
//
// The rule exempts packets that stay on the bridge, which the firewall also sees with br_netfilter. Replicas pass packets on to each other with the
// client's address as the source.
func (s bridgeState) setAntiSpoofingRule(acl *incus.NetworkACL) {
	gateway := gatewayOf(s.Network)
	if !gateway.IsValid() {
		return
	}

	own := []netip.Prefix{gateway}
	for text := range strings.SplitSeq(s.Config["ipv4.routes"], ",") {
		if routed, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil {
			own = append(own, routed)
		}
	}

	acl.Egress = slices.DeleteFunc(acl.Egress, isAntiSpoofingRule)
	if foreign := rangesOutside(own...); foreign != "" {
		offBridge := rangesOutside(gateway) + "," + gateway.Addr().String()
		rule := incus.NetworkACLRule{Description: antiSpoofingRule, Action: "drop", State: "enabled", Source: foreign, Destination: offBridge}
		acl.Egress = slices.Insert(acl.Egress, 0, rule)
	}
}

// rangesOutside returns all IPv4 addresses outside the subnets, as comma-separated ranges for an ACL rule.
func rangesOutside(subnets ...netip.Prefix) string {
	address := func(number uint64) netip.Addr {
		return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, uint32(number))))
	}
	start := func(subnet netip.Prefix) uint64 {
		return uint64(binary.BigEndian.Uint32(subnet.Masked().Addr().AsSlice()))
	}

	var ranges []string
	var next uint64 // the lowest address that has not been handled yet
	addUpTo := func(end uint64) {
		if next < end {
			ranges = append(ranges, fmt.Sprintf("%s-%s", address(next), address(end-1)))
		}
	}
	for _, subnet := range slices.SortedFunc(slices.Values(subnets), func(a, b netip.Prefix) int { return cmp.Compare(start(a), start(b)) }) {
		addUpTo(start(subnet))
		next = max(next, start(subnet)+1<<(32-subnet.Bits()))
	}
	addUpTo(1 << 32)
	return strings.Join(ranges, ",")
}
