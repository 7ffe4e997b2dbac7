package nat

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// ClosedLifetime is how long the rules of ClosedScript work. They must be renewed, so that those of a killed process do no lasting harm.
const ClosedLifetime = 30 * time.Second

// These rules only open ports, so losing them to a flush or a reboot lets no client in. Each instance has its own chains, and all share one set:
//
//   - gate puts the sender of a packet into the set for a moment, so an address is gated as long as any instance names it.
//   - ports forwards the connections of gated senders. It comes after the NAT of Incus, so that an open port takes precedence.
//   - end cuts such a connection once its sender is no longer gated. A proxy would otherwise pass its clients on through it.
//   - back makes the answers return through the server, also if both instances are on one bridge.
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

// ClosedScript returns the input of nft that replaces the rules for the closed ports of one instance. id tells the instances of a server apart.
func ClosedScript(id string, c launcher.ClosedPorts, now time.Time) string {
	script := closedChains + forEachChain("flush") + endRules
	for _, address := range c.Gated {
		script += fmt.Sprintf(gateRule, address)
	}
	for _, p := range c.Ports {
		script += fmt.Sprintf(portRule, destinationOf(p.Listen), p.Protocol, p.Listen.Port(), p.Target)
	}

	expiry := fmt.Sprint(now.Add(ClosedLifetime).Unix())
	return strings.NewReplacer("ID", id, "OWN", c.Address.String(), "MARK", closedMark, "EXPIRY", expiry).Replace(script)
}

// EndClosedScript returns the input of nft that deletes the rules of ClosedScript, even if a flush has done so already.
func EndClosedScript(id string) string {
	return strings.ReplaceAll(closedChains+forEachChain("flush")+forEachChain("delete"), "ID", id)
}

func forEachChain(command string) (script string) {
	for _, chain := range []string{"gate", "ports", "end", "back"} {
		script += command + " chain ip homelabops_closed " + chain + ".ID\n"
	}
	return script
}

func destinationOf(listen netip.AddrPort) string {
	const dns, dhcp = 53, 67
	switch {
	case !listen.Addr().IsUnspecified():
		return "ip daddr " + listen.Addr().String()
	case listen.Port() == dns, listen.Port() == dhcp: // the sender still needs those of its own bridge
		return "fib daddr type local fib daddr . iif type != local"
	}
	return "fib daddr type local"
}

// MissesClosedPort reports whether a flow began before the rules of ClosedScript. Its retries would go on reaching the server itself.
func MissesClosedPort(c launcher.ClosedPorts, f Flow) bool {
	isPort := func(p launcher.ClosedPort) bool { return p.Listen.Port() == f.Original.To.Port() }
	return !f.IsConnected && f.Original.To == f.Reply.From && slices.ContainsFunc(c.Ports, isPort)
}
