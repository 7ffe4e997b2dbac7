package nat

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// During an update, an instance's published ports stay closed to clients until the instance has passed its health gate. Software often has to reach such a
// port in order to start, though. This file generates the server's firewall rules that forward the closed ports only for "gated" senders: new instances
// that are still in their health gate. See launcher.ClosedPorts.

// ClosedLifetime is how long the rules of ClosedScript stay in effect unless they are renewed. They expire so that a killed process leaves no working rules
// behind.
const ClosedLifetime = 30 * time.Second

// These templates use the placeholders ID, OWN (the instance's address), MARK (the conntrack mark of the connections that the rules forward) and EXPIRY.
// A port is closed simply because nothing forwards it, and these rules only add an exception. So losing them to a flush or a reboot lets no client in.
// All instances share the set "gated", and each instance has its own four chains:
//
//   - gate adds the sender of a packet to the set for 100 ms, if this instance's ClosedPorts.Gated lists the sender. So an address is gated as long as
//     any instance lists it.
//   - ports forwards the connections of gated senders. It runs after Incus's own NAT, so that an open port takes precedence.
//   - end cuts such a connection once its sender is no longer gated. If the sender is a proxy, it would otherwise send its clients' requests through
//     that connection to the closed port.
//   - back masquerades the connection, so that replies return through the server even if both instances are on one bridge.
const (
	closedChains = `
table ip homelabops_closed {
	set gated { type ipv4_addr; flags dynamic, timeout; timeout 100ms; }
	chain gate.ID { type filter hook prerouting priority -110; }
	chain ports.ID { type nat hook prerouting priority -90; }
	chain end.ID { type filter hook forward priority -5; }
	chain back.ID { type nat hook postrouting priority 90; }
}
`
	gateRule = "add rule ip homelabops_closed gate.ID ip saddr %s meta time < EXPIRY fib saddr . iif oif exists update @gated { ip saddr }\n"
	portRule = "add rule ip homelabops_closed ports.ID ip saddr @gated %s %s dport %d meta time < EXPIRY ct mark set ct mark | MARK dnat to OWN:%d\n"
	endRules = `
add rule ip homelabops_closed end.ID ip daddr OWN ct direction original ct mark & MARK != 0 ip saddr != @gated meta time < EXPIRY reject with tcp reset
add rule ip homelabops_closed end.ID ip daddr OWN ct direction original ct mark & MARK != 0 ip saddr != @gated meta time < EXPIRY drop
add rule ip homelabops_closed back.ID ip daddr OWN ct mark & MARK != 0 masquerade
`
	closedMark = "0x8000000"
)

// ClosedScript returns an nft script that replaces the rules for the closed ports of one instance. id must be unique among the instances on the server.
func ClosedScript(id string, c launcher.ClosedPorts, now time.Time) string {
	script := closedChains + forEachChain("flush") + endRules
	for _, address := range c.Gated {
		script += fmt.Sprintf(gateRule, address)
	}
	for _, p := range c.Ports {
		script += fmt.Sprintf(portRule, destinationMatch(p.Listen), p.Protocol, p.Listen.Port(), p.Target)
	}

	expiry := fmt.Sprint(now.Add(ClosedLifetime).Unix())
	return strings.NewReplacer("ID", id, "OWN", c.Address.String(), "MARK", closedMark, "EXPIRY", expiry).Replace(script)
}

// EndClosedScript returns an nft script that deletes the rules of ClosedScript. It declares the chains first, so that it also succeeds if a flush has
// deleted them already.
func EndClosedScript(id string) string {
	return strings.ReplaceAll(closedChains+forEachChain("flush")+forEachChain("delete"), "ID", id)
}

func forEachChain(command string) (script string) {
	for _, chain := range []string{"gate", "ports", "end", "back"} {
		script += command + " chain ip homelabops_closed " + chain + ".ID\n"
	}
	return script
}

// destinationMatch returns the nft expression that matches packets to the address on which a port is published.
func destinationMatch(listen netip.AddrPort) string {
	const dns, dhcp = 53, 67
	switch {
	case !listen.Addr().IsUnspecified():
		return "ip daddr " + listen.Addr().String()
	// The port is published on all of the server's addresses. Exempt the address on the sender's own bridge, whose DNS and DHCP servers it still needs.
	case listen.Port() == dns, listen.Port() == dhcp:
		return "fib daddr type local fib daddr . iif type != local"
	}
	return "fib daddr type local"
}

// MissesClosedPort reports whether f is an unconnected flow to a closed port that was not translated, because it began before the rules of ClosedScript
// existed. The flow's entry must be deleted, or the sender's retries would keep going to the server itself.
func MissesClosedPort(c launcher.ClosedPorts, f Flow) bool {
	isPort := func(p launcher.ClosedPort) bool { return p.Listen.Port() == f.Original.To.Port() }
	// Without NAT, the replies come from the address that the packets were sent to.
	return !f.IsConnected && f.Original.To == f.Reply.From && slices.ContainsFunc(c.Ports, isPort)
}
