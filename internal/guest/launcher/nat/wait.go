package nat

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file generates the firewall rules that make clients wait, instead of failing with "connection refused", while an update has a service stopped (see
// launcher.Wait). A client that gets no response to its SYN retransmits it, so the rules drop the rejections. A "wait" is a request for
// this, with the ports and a duration.

// The wait rules drop only rejections, and only for the ports in the sets v4 and v6, whose elements expire. So the rules have no effect while a port
// works, and never have to be removed.
//
// A rejection is either a TCP reset with the sequence number 0, or an ICMP error if no host has the address or a firewall rejects the packet.
// Connections from the server directly to an instance's address are still rejected, because health checks make such connections. For this reason, the
// chain input matches only connections that have passed through DNAT.
const (
	setDeclarations = `
add table TABLE
add set TABLE v4 { type ipv4_addr . inet_service; flags timeout; }
add set TABLE v6 { type ipv6_addr . inet_service; flags timeout; }
`
	routedRules = `
table inet homelabops_wait {
	chain resets {}
	chain output { type filter hook output priority -10; }
	chain forward { type filter hook forward priority -10; }
	chain input { type filter hook input priority -10; }
}
flush table inet homelabops_wait
table inet homelabops_wait {
	chain resets {
		ip saddr . tcp sport @v4 drop
		ip6 saddr . tcp sport @v6 drop
	}
	chain output {
		tcp flags & rst == rst tcp sequence 0 jump resets
		icmp type destination-unreachable icmp code { 1, 3, 10, 13 } ct protocol tcp ct reply ip saddr . ct reply proto-src @v4 drop
		icmpv6 type destination-unreachable icmpv6 code { 1, 3, 4 } ct protocol tcp ct reply ip6 saddr . ct reply proto-src @v6 drop
	}
	chain forward { tcp flags & rst == rst tcp sequence 0 jump resets; }
	chain input { tcp flags & rst == rst tcp sequence 0 ct status dnat jump resets; }
}
`
	// bridgedRules cover a reverse proxy on the same bridge, whose packets are not routed.
	bridgedRules = `
add chain bridge homelabops_wait forward { type filter hook forward priority -10; }
flush table bridge homelabops_wait
add rule bridge homelabops_wait forward tcp flags & rst == rst tcp sequence 0 ip saddr . tcp sport @v4 drop
`
	// holdRules drop the SYN itself; see HoldScript.
	holdRules = `
add chain inet homelabops_hold input { type filter hook input priority -10; }
flush table inet homelabops_hold
add rule inet homelabops_hold input tcp flags & (syn | ack) == syn ip daddr . tcp dport @v4 drop
add rule inet homelabops_hold input tcp flags & (syn | ack) == syn ip6 daddr . tcp dport @v6 drop
`
)

// WaitScripts returns two independent nft scripts that carry out a wait: one for routed traffic, and one for bridged traffic. server lists the server's
// addresses.
func WaitScripts(w launcher.Wait, server []netip.Addr) []string {
	return []string{buildScript("inet homelabops_wait", routedRules, w, server), buildScript("bridge homelabops_wait", bridgedRules, w, server)}
}

// HoldScript returns an nft script that drops new connections to an instance's relay (an Incus proxy device without NAT) for the duration of a wait. The
// relay keeps running while the instance's program stops, so that open connections can finish. It would therefore accept new clients only to disconnect
// them, and there would be no rejection to drop. So, unlike the wait rules, these rules drop the client's SYN.
func HoldScript(w launcher.Wait, server []netip.Addr) string {
	return buildScript("inet homelabops_hold", holdRules, w, server)
}

// buildScript returns a script that installs rules in a table, and adds the ports of a wait to the table's sets.
func buildScript(table, rules string, w launcher.Wait, server []netip.Addr) string {
	text := strings.ReplaceAll(setDeclarations, "TABLE", table) + rules
	for _, port := range expandWildcards(w.Ports, server) {
		set := "v4"
		if port.Addr().Is6() {
			set = "v6"
		}

		// Before Linux 6.12, adding an existing element doesn't renew its timeout. So ensure that the element exists, delete it, and add it again.
		element := fmt.Sprintf("element %s %s { %s . %d", table, set, port.Addr(), port.Port())
		text += fmt.Sprintf("add %[1]s }\ndelete %[1]s }\nadd %[1]s timeout %[2]dms }\n", element, w.For.Milliseconds())
	}
	return text
}

// expandWildcards replaces each port on 0.0.0.0 or :: with that port on every server address of the same IP version, including loopback. The result is
// sorted and has no duplicates.
func expandWildcards(ports []netip.AddrPort, server []netip.Addr) (all []netip.AddrPort) {
	server = append(slices.Clone(server), netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback())
	for _, port := range ports {
		if !port.Addr().IsUnspecified() {
			all = append(all, port)
			continue
		}
		for _, address := range server {
			if address.Is4() == port.Addr().Is4() {
				all = append(all, netip.AddrPortFrom(address, port.Port()))
			}
		}
	}

	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.Compact(all)
}
