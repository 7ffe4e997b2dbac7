package launcher

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// ClosedKey is the tag with the ClosedPorts of an instance. The NATCleaner reads it like WaitKey. The provider removes the tag before it opens
// the ports.
const ClosedKey = "user.homelab-ops.closed-ports"

// ClosedPorts describes the published ports of an instance while an update keeps them closed to clients. Software often needs such a port to
// start, so the server still forwards it for gated instances: those that any update on the server has started, and that have no clients yet.
type ClosedPorts struct {
	Address netip.Addr   // of the instance
	Gated   []netip.Addr // the instances that count as gated until these ports open
	Ports   []ClosedPort
}

// ClosedPort is one IPv4 port of the server.
type ClosedPort struct {
	Protocol string
	Listen   netip.AddrPort
	Target   uint16
}

// Text returns the value of the tag. It has no spaces, at which YAML would break the line.
func (c ClosedPorts) Text() string {
	words := []string{c.Address.String()}
	for _, address := range c.Gated {
		words = append(words, address.String())
	}
	for _, p := range c.Ports {
		words = append(words, fmt.Sprintf("%s/%s/%d", p.Protocol, p.Listen, p.Target))
	}
	return strings.Join(words, ",")
}

// ParseClosedPorts reports false for a text that ClosedPorts.Text has not returned.
func ParseClosedPorts(text string) (c ClosedPorts, isValid bool) {
	words := strings.Split(text, ",")
	c.Address, _ = netip.ParseAddr(words[0])
	if !c.Address.Is4() {
		return ClosedPorts{}, false
	}

	for _, word := range words[1:] {
		if address, _ := netip.ParseAddr(word); address.Is4() {
			c.Gated = append(c.Gated, address)
			continue
		}
		port, isPort := parseClosedPort(word)
		if !isPort {
			return ClosedPorts{}, false
		}
		c.Ports = append(c.Ports, port)
	}
	return c, true
}

func parseClosedPort(word string) (_ ClosedPort, isValid bool) {
	parts := strings.Split(word, "/")
	if len(parts) != 3 || (parts[0] != "tcp" && parts[0] != "udp") {
		return ClosedPort{}, false
	}

	listen, _ := netip.ParseAddrPort(parts[1])
	target, err := strconv.ParseUint(parts[2], 10, 16)
	return ClosedPort{parts[0], listen, uint16(target)}, listen.Addr().Is4() && err == nil
}
