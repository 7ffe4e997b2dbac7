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

// The firewalls of other bridges admit packets by their sender, and a server without rp_filter believes any. So a bridge lets out only its own.

// sendersRule is the description of that rule.
const sendersRule = "not an address of this bridge"

func isSendersRule(rule incus.NetworkACLRule) bool { return rule.Description == sendersRule }

// checkSenders adds the rule, or brings it up to date. The user can give a bridge further subnets with ipv4.routes, as for the clients of a VPN.
//
// The rule spares what stays on the bridge, which the firewall sees with br_netfilter: replicas hand over packets with the address of a client.
func (s segment) checkSenders(acl *incus.NetworkACL) {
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

	acl.Egress = slices.DeleteFunc(acl.Egress, isSendersRule)
	if foreign := rangesOutside(own...); foreign != "" {
		beyond := rangesOutside(gateway) + "," + gateway.Addr().String()
		rule := incus.NetworkACLRule{Description: sendersRule, Action: "drop", State: "enabled", Source: foreign, Destination: beyond}
		acl.Egress = slices.Insert(acl.Egress, 0, rule)
	}
}

// rangesOutside returns all other IPv4 addresses, as a rule has them.
func rangesOutside(subnets ...netip.Prefix) string {
	address := func(number uint64) netip.Addr {
		return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, uint32(number))))
	}
	start := func(subnet netip.Prefix) uint64 {
		return uint64(binary.BigEndian.Uint32(subnet.Masked().Addr().AsSlice()))
	}

	var ranges []string
	var next uint64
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
