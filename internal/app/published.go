package app

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// This file parses, formats and compares published ports: ports of the server that are forwarded to an instance, as with `ports` in Compose.

// KeyPorts is the tag that lists the App's published ports; see PortsTag. An instance has the tag even if the ports of its node are currently
// forwarded to another instance.
const KeyPorts = TagPrefix + "ports"

// MaxRelayed is the maximum number of ports in a range that is published on a loopback address. NAT doesn't work there, so Incus relays the connections,
// and opens a socket for each port of the range.
const MaxRelayed = 256

// Published is a range of server ports that is forwarded to an equally long range of instance ports.
type Published struct {
	Address  netip.Addr // the zero value means all addresses; 0.0.0.0 or :: means all addresses of that IP version
	Protocol string     // "tcp" or "udp"
	Listen   int        // first port on the server
	Target   int        // first port in the instance
	Count    int        // number of ports in the range
}

// ParsePublished parses Compose's short syntax: [ADDRESS:]SERVER_PORT:INSTANCE_PORT[/PROTOCOL]. Both ports may be ranges.
func ParsePublished(text string) (Published, error) {
	rest, protocol, hasProtocol := strings.Cut(text, "/")
	p := Published{Protocol: "tcp"}
	if hasProtocol {
		p.Protocol = strings.ToLower(protocol)
	}
	if p.Protocol != "tcp" && p.Protocol != "udp" {
		return Published{}, fmt.Errorf("the protocol must be tcp or udp, not %q", protocol)
	}

	rest, target := cutLastColon(rest)
	address, listen := cutLastColon(rest)
	if listen == "" {
		return Published{}, errors.New("it needs a port of the server and a port of the instance, as in \"8080:80\"")
	}

	var (
		err         error
		targetCount int
	)
	p.Listen, p.Count, err = parseRange(listen)
	if err != nil {
		return Published{}, err
	}
	p.Target, targetCount, err = parseRange(target)
	if err != nil {
		return Published{}, err
	}
	if targetCount != p.Count {
		return Published{}, fmt.Errorf("the ranges %s and %s have different lengths", listen, target)
	}

	if address == "" {
		return p, nil
	}
	if strings.HasPrefix(address, "[") && strings.HasSuffix(address, "]") {
		address = address[1 : len(address)-1]
	}
	ip, err := netip.ParseAddr(address)
	p.Address = ip.Unmap()
	switch {
	case err != nil:
		return Published{}, fmt.Errorf("%q is not an IP address", address)
	case ip.Zone() != "" || p.Address.IsMulticast() || p.Address.IsLinkLocalUnicast():
		return Published{}, fmt.Errorf("ports can't be published on the link-local or multicast address %s", address)
	case p.Address.IsLoopback() && p.Count > MaxRelayed:
		return Published{}, fmt.Errorf("a range on a loopback address can have at most %d ports", MaxRelayed)
	}
	return p, nil
}

// cutLastColon splits text at its last colon. If there is none, before is empty.
func cutLastColon(text string) (before, after string) {
	at := strings.LastIndex(text, ":")
	return text[:max(at, 0)], text[at+1:]
}

// parseRange parses a single port, or a range such as "8000-8010".
func parseRange(text string) (first, count int, err error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	low, lowErr := strconv.ParseUint(from, 10, 16)
	high, err := strconv.ParseUint(to, 10, 16)
	if lowErr != nil || err != nil || low == 0 || high < low {
		return 0, 0, fmt.Errorf("%q is neither a port from 1 to 65535 nor a range such as 8000-8010", text)
	}
	return int(low), int(high-low) + 1, nil
}

func rangeText(first, count int) string {
	if count == 1 {
		return strconv.Itoa(first)
	}
	return fmt.Sprintf("%d-%d", first, first+count-1)
}

// ListenText formats the server's ports, such as "80" or "8000-8010".
func (p Published) ListenText() string { return rangeText(p.Listen, p.Count) }

// TargetText formats the instance's ports in the same way.
func (p Published) TargetText() string { return rangeText(p.Target, p.Count) }

// String formats p in the shortest form that ParsePublished accepts.
func (p Published) String() string {
	text := p.ListenText() + ":" + p.TargetText()
	if p.Address.IsValid() {
		text = net.JoinHostPort(p.Address.String(), text)
	}
	if p.Protocol != "tcp" {
		text += "/" + p.Protocol
	}
	return text
}

// IsWildcard reports whether p listens on all addresses of one IP version, or of both.
func (p Published) IsWildcard() bool { return !p.Address.IsValid() || p.Address.IsUnspecified() }

// Has reports whether p's range includes the given server port.
func (p Published) Has(protocol string, port int) bool {
	return p.Protocol == protocol && p.Listen <= port && port < p.Listen+p.Count
}

// Overlaps reports whether p and q conflict, because they need the same port on the same address.
func (p Published) Overlaps(q Published) bool {
	if !p.Has(q.Protocol, q.Listen) && !q.Has(p.Protocol, p.Listen) {
		return false
	}

	eitherOnAllAddresses := !p.Address.IsValid() || !q.Address.IsValid()
	wildcardCoversOther := (p.IsWildcard() || q.IsWildcard()) && p.Address.Is4() == q.Address.Is4()
	return eitherOnAllAddresses || p.Address == q.Address || wildcardCoversOther
}

// HasDHCP reports whether p includes a DHCP server port. The DHCP servers of Incus's managed bridges bind these ports on all addresses.
func (p Published) HasDHCP() bool { return p.Has("udp", 67) || p.Has("udp", 547) }

// Loopback returns the server's loopback address on which p is published for a container. It returns false if p isn't published on loopback.
// A port on all addresses is also published on loopback, unless its range is too large or includes a DHCP port.
func (p Published) Loopback() (netip.Addr, bool) {
	switch {
	case p.Address.IsLoopback():
		return p.Address, true
	case !p.IsWildcard() || p.Count > MaxRelayed || p.HasDHCP():
		return netip.Addr{}, false
	case p.Address.Is6():
		return netip.IPv6Loopback(), true
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1}), true
}

// PublishedTargets returns the instance's TCP ports that the published ports are forwarded to. It returns at most MaxRelayed ports of each range.
func PublishedTargets(ports []Published) []int {
	var all []int
	for _, p := range ports {
		for n := 0; p.Protocol == "tcp" && n < min(p.Count, MaxRelayed); n++ {
			all = append(all, p.Target+n)
		}
	}
	return all
}

// PortsTag returns the value of KeyPorts. It doesn't depend on the order of the ports.
func PortsTag(ports []Published) string {
	var texts []string
	for _, p := range ports {
		texts = append(texts, p.String())
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}

// PortsOf parses the tag KeyPorts in an instance's configuration. It skips invalid entries.
func PortsOf(config map[string]string) []Published {
	var all []Published
	for text := range strings.SplitSeq(config[KeyPorts], ",") {
		if p, err := ParsePublished(text); err == nil {
			all = append(all, p)
		}
	}
	return all
}

// PortDevicePrefix is the name prefix of the proxy devices with which the provider publishes ports.
const PortDevicePrefix = "homelab-ops-port-"

// Listeners returns the server ports that an Incus proxy device listens on, whether or not the provider has created the device. Target is set only if the
// device has one target range for each listen range.
func Listeners(device map[string]string) []Published {
	if device["type"] != "proxy" || cmp.Or(device["bind"], "host") != "host" {
		return nil
	}
	protocol, address, ranges := ProxyAddress(device["listen"])
	_, _, targets := ProxyAddress(device["connect"])
	if address.IsUnspecified() && !IsTrue(device["nat"]) {
		address = netip.Addr{} // without NAT, the proxy's wildcard socket accepts both IP versions
	}

	var all []Published
	for n, text := range ranges {
		first, count, err := parseRange(text)
		if err != nil {
			continue
		}
		p := Published{Address: address, Protocol: protocol, Listen: first, Count: count}
		if len(targets) == len(ranges) {
			p.Target, _, _ = parseRange(targets[n])
		}
		all = append(all, p)
	}
	return all
}

// ProxyAddress splits an address of a proxy device, such as "tcp:0.0.0.0:80,8000-8010". It returns no ranges for a Unix socket.
func ProxyAddress(text string) (protocol string, address netip.Addr, ranges []string) {
	protocol, rest, _ := strings.Cut(text, ":")
	host, ports, err := net.SplitHostPort(rest)
	if err != nil || protocol == "unix" {
		return protocol, netip.Addr{}, nil
	}
	address, _ = netip.ParseAddr(host)
	return protocol, address.Unmap(), strings.Split(ports, ",")
}
