package nat

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// A client whose attempt to connect gets no answer sends it again. These rules drop only refusals, and only those of the ports in their sets,
// whose elements expire. So they do nothing while a port works, and no step has to take them away.
//
// The reset that answers an attempt has the sequence number 0. ICMP refuses if no host has the address, and for a firewall that rejects.
// The server's own attempts at the address of an instance are left alone, because health checks make them.
const (
	sets = `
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
	// bridgedRules are for a proxy on the same bridge.
	bridgedRules = `
add chain bridge homelabops_wait forward { type filter hook forward priority -10; }
flush table bridge homelabops_wait
add rule bridge homelabops_wait forward tcp flags & rst == rst tcp sequence 0 ip saddr . tcp sport @v4 drop
`
	holdRules = `
add chain inet homelabops_hold input { type filter hook input priority -10; }
flush table inet homelabops_hold
add rule inet homelabops_hold input tcp flags & (syn | ack) == syn ip daddr . tcp dport @v4 drop
add rule inet homelabops_hold input tcp flags & (syn | ack) == syn ip6 daddr . tcp dport @v6 drop
`
)

// WaitScripts returns the inputs of nft that carry out a wait. Each works without the other. server has the addresses of the server.
func WaitScripts(w launcher.Wait, server []netip.Addr) []string {
	return []string{script("inet homelabops_wait", routedRules, w, server), script("bridge homelabops_wait", bridgedRules, w, server)}
}

// HoldScript returns the input of nft that leaves new connections to the relay of an instance unanswered, for the time of a wait. The relay
// stays while its program stops, so that open connections can finish. It would accept new clients only to drop them.
func HoldScript(w launcher.Wait, server []netip.Addr) string {
	return script("inet homelabops_hold", holdRules, w, server)
}

// script puts the ports of a wait into the sets of a table.
func script(table, rules string, w launcher.Wait, server []netip.Addr) string {
	text := strings.ReplaceAll(sets, "TABLE", table) + rules
	for _, port := range withAddresses(w.Ports, server) {
		set := "v4"
		if port.Addr().Is6() {
			set = "v6"
		}

		// To add an element that exists doesn't renew it before Linux 6.12.
		element := fmt.Sprintf("element %s %s { %s . %d", table, set, port.Addr(), port.Port())
		text += fmt.Sprintf("add %[1]s }\ndelete %[1]s }\nadd %[1]s timeout %[2]dms }\n", element, w.For.Milliseconds())
	}
	return text
}

func withAddresses(ports []netip.AddrPort, server []netip.Addr) (all []netip.AddrPort) {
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
