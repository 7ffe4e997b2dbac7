package launcher

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// ClosedKey is the instance tag that holds a ClosedPorts. The launcher's helper process on the server (see NATCleaner) reads the tag from Incus's
// copy of the configuration on disk. The provider removes the tag before it opens the ports.
const ClosedKey = "user.homelab-ops.closed-ports"

// ClosedPorts describes the published ports of an instance while an update keeps them closed to clients.
//
// Software often has to reach such a port in order to start. The server therefore still forwards the ports for "gated" instances: new instances of
// any update on the server that are still in their health gate, and so have no clients yet.
type ClosedPorts struct {
	Address netip.Addr   // address of the instance that publishes the ports
	Gated   []netip.Addr // addresses of the instances that count as gated until these ports are opened
	Ports   []ClosedPort
}

// ClosedPort is one published IPv4 port.
type ClosedPort struct {
	Protocol string         // "tcp" or "udp"
	Listen   netip.AddrPort // address and port on the server
	Target   uint16         // port in the instance
}

// Text returns the value of ClosedKey. It contains no spaces, because the value is read from a YAML file, in which Incus could wrap the line at a space.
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

// ParseClosedPorts is the inverse of ClosedPorts.Text. It returns false if text is malformed.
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

// parseClosedPort parses an entry such as "tcp/192.0.2.1:8080/80".
func parseClosedPort(word string) (_ ClosedPort, isValid bool) {
	parts := strings.Split(word, "/")
	if len(parts) != 3 || (parts[0] != "tcp" && parts[0] != "udp") {
		return ClosedPort{}, false
	}

	listen, _ := netip.ParseAddrPort(parts[1])
	target, err := strconv.ParseUint(parts[2], 10, 16)
	return ClosedPort{parts[0], listen, uint16(target)}, listen.Addr().Is4() && err == nil
}
