// Package nat decides which entries of the server's connection tracking keep a client from its port.
//
// Linux asks the rules of NAT only for the first packet of a flow, and each further packet keeps that decision alive. So a client that keeps
// trying from one source port never notices that a port has opened or moved. Incus 7.0 changes only the rules.
package nat

import (
	"net/netip"
	"slices"
	"syscall"
)

// Rule routes a range of ports to an instance.
type Rule struct {
	Protocol    byte
	Address     netip.Addr // zero for all addresses of the server
	First, Last uint16
	Target      netip.Addr
	TargetPort  uint16 // 0 if the port stays the same
}

func (r Rule) leadsTo(back netip.AddrPort) bool {
	return r.Target == back.Addr() && (r.TargetPort == 0 || r.TargetPort == back.Port())
}

// Direction has the addresses in the packets that go one way.
type Direction struct{ From, To netip.AddrPort }

// Flow is an entry of connection tracking.
type Flow struct {
	Protocol        byte
	Original, Reply Direction
	// IsConnected is set for a TCP connection that was accepted, and not reset.
	IsConnected bool
}

// View describes the ports of one instance.
type View struct {
	Instance, Server []netip.Addr
	rules            []Rule // of all instances
	ports            []Rule // that route to the instance, or once have
}

// With returns the view after the server's rules have changed.
func (v View) With(rules []Rule) View {
	v.ports = slices.Clone(v.ports)
	for _, r := range rules {
		if slices.Contains(v.Instance, r.Target) && !slices.Contains(v.ports, r) {
			v.ports = append(v.ports, r)
		}
	}
	v.rules = rules
	return v
}

// Rules returns the present rules for the numbers of the instance's ports. No other rule changes a FlowAction.
func (v View) Rules() []Rule {
	return slices.DeleteFunc(slices.Clone(v.rules), func(r Rule) bool {
		return !slices.ContainsFunc(v.ports, func(port Rule) bool { return port.First <= r.Last && r.First <= port.Last })
	})
}

// FlowAction says what to do with a Flow.
type FlowAction int

// The verdicts.
const (
	Keep FlowAction = iota
	// Forget makes the client's next packet follow the rules.
	Forget
	// Draining is a connection that may finish. If it is reset, its entry catches the next connection from that port for ten seconds.
	Draining
)

// Classify leaves all flows alone that don't pass a port of the instance.
func (v View) Classify(f Flow) FlowAction {
	// If an instance sends first, masquerading gives it the server's port, and its client's packets count as replies.
	hasSentFirst := f.Protocol == syscall.IPPROTO_UDP && slices.Contains(v.Instance, f.Original.From.Addr())
	switch {
	case hasSentFirst && v.isAstray(f.Protocol, f.Reply.To, f.Original.From):
		return Forget
	case !v.isAstray(f.Protocol, f.Original.To, f.Reply.From):
		return Keep
	case !f.IsConnected:
		return Forget
	case slices.Contains(v.Instance, f.Reply.From.Addr()):
		return Draining
	}
	return Keep
}

// isAstray reports whether front is a port of the instance, and no longer routes to back.
func (v View) isAstray(protocol byte, front, back netip.AddrPort) bool {
	if !slices.ContainsFunc(v.ports, func(r Rule) bool { return v.covers(r, protocol, front) }) {
		return false
	}

	isOpen := false
	for _, r := range v.rules {
		if !v.covers(r, protocol, front) {
			continue
		}
		if r.leadsTo(back) {
			return false
		}
		isOpen = true
	}
	return isOpen || slices.Contains(v.Instance, back.Addr())
}

func (v View) covers(r Rule, protocol byte, front netip.AddrPort) bool {
	if r.Protocol != protocol || front.Port() < r.First || front.Port() > r.Last {
		return false
	}
	if r.Address.IsValid() {
		return r.Address == front.Addr()
	}
	return r.Target.Is4() == front.Addr().Is4() && slices.Contains(v.Server, front.Addr())
}
