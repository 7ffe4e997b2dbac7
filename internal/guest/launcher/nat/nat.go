// Package nat contains the logic of the NAT cleaner, the process on the Incus server that looks after an instance's published ports. It decides which
// connection tracking entries are stale, and generates the nft scripts for the provider's own firewall rules.
//
// Linux evaluates NAT rules only for the first packet of a flow, and every further packet keeps the resulting entry alive. A client that keeps sending from
// the same source port therefore never notices that a port was opened or moved to another instance. Incus 7.0 changes only the rules, and leaves the
// entries in place.
package nat

import (
	"net/netip"
	"slices"
	"syscall"
)

// Rule is a DNAT rule that forwards the server's ports First to Last to an instance.
type Rule struct {
	Protocol    byte
	Address     netip.Addr // zero for all addresses of the server
	First, Last uint16
	Target      netip.Addr
	TargetPort  uint16 // 0 if the port stays the same
}

// forwardsTo reports whether backend is a destination of the rule.
func (r Rule) forwardsTo(backend netip.AddrPort) bool {
	return r.Target == backend.Addr() && (r.TargetPort == 0 || r.TargetPort == backend.Port())
}

// Direction holds the source and the destination of a flow's packets in one direction.
type Direction struct{ From, To netip.AddrPort }

// Flow is an entry of the connection tracking table. Reply.From is the actual destination, after NAT.
type Flow struct {
	Protocol        byte
	Original, Reply Direction
	// IsConnected is set for a TCP connection that was accepted, and not reset.
	IsConnected bool
}

// View holds what is needed to classify flows for one instance: the addresses of the instance and of the server, and the NAT rules.
type View struct {
	InstanceAddrs, ServerAddrs []netip.Addr
	allRules                   []Rule // the current rules of all instances
	ownRules                   []Rule // the rules that forward to this instance, or did so earlier
}

// WithRules returns a copy of the view with the server's current rules. The copy remembers the ports that the instance had before.
func (v View) WithRules(rules []Rule) View {
	v.ownRules = slices.Clone(v.ownRules)
	for _, r := range rules {
		if slices.Contains(v.InstanceAddrs, r.Target) && !slices.Contains(v.ownRules, r) {
			v.ownRules = append(v.ownRules, r)
		}
	}
	v.allRules = rules
	return v
}

// Rules returns the current rules whose port numbers overlap with the instance's ports. No other rule affects Classify.
func (v View) Rules() []Rule {
	return slices.DeleteFunc(slices.Clone(v.allRules), func(r Rule) bool {
		return !slices.ContainsFunc(v.ownRules, func(port Rule) bool { return port.First <= r.Last && r.First <= port.Last })
	})
}

// FlowAction is the decision about a Flow.
type FlowAction int

// The values of FlowAction.
const (
	// Keep leaves the entry alone.
	Keep FlowAction = iota
	// Forget deletes the entry, so that the client's next packet follows the current rules.
	Forget
	// Draining keeps the entry for now, so that an established connection on an outdated route can finish. It must be checked again: after a reset, the
	// entry would capture new connections from the same source port for ten seconds.
	Draining
)

// Classify decides what to do with a flow. Flows that don't involve one of the instance's published ports are always kept.
func (v View) Classify(f Flow) FlowAction {
	// If the instance sends the first UDP packet, masquerading gives that packet the server's port. The client's packets then count as replies, so the
	// directions are swapped.
	hasSentFirst := f.Protocol == syscall.IPPROTO_UDP && slices.Contains(v.InstanceAddrs, f.Original.From.Addr())
	switch {
	case hasSentFirst && v.isOutdated(f.Protocol, f.Reply.To, f.Original.From):
		return Forget
	case !v.isOutdated(f.Protocol, f.Original.To, f.Reply.From):
		return Keep
	case !f.IsConnected:
		return Forget
	case slices.Contains(v.InstanceAddrs, f.Reply.From.Addr()): // an established connection that still ends at this instance
		return Draining
	}
	return Keep
}

// HasHadPorts reports whether any rule is or was for the instance. Otherwise, Classify keeps all flows.
func (v View) HasHadPorts() bool { return len(v.ownRules) > 0 }

// isOutdated reports whether a flow contradicts the current rules. frontend is the address to which the client sends, and backend is where NAT delivers the
// packets. A flow is outdated if frontend is or was one of the instance's published ports, and either that port is now forwarded elsewhere, or it is
// closed and backend is the instance.
func (v View) isOutdated(protocol byte, frontend, backend netip.AddrPort) bool {
	if !slices.ContainsFunc(v.ownRules, func(r Rule) bool { return v.matches(r, protocol, frontend) }) {
		return false
	}

	isOpen := false
	for _, r := range v.allRules {
		if !v.matches(r, protocol, frontend) {
			continue
		}
		if r.forwardsTo(backend) {
			return false
		}
		isOpen = true
	}
	return isOpen || slices.Contains(v.InstanceAddrs, backend.Addr())
}

// matches reports whether the rule applies to packets that are sent to frontend.
func (v View) matches(r Rule, protocol byte, frontend netip.AddrPort) bool {
	if r.Protocol != protocol || frontend.Port() < r.First || frontend.Port() > r.Last {
		return false
	}
	if r.Address.IsValid() {
		return r.Address == frontend.Addr()
	}
	return r.Target.Is4() == frontend.Addr().Is4() && slices.Contains(v.ServerAddrs, frontend.Addr())
}
