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

// KeyPorts lists the ports that an instance publishes if it is the one that its node's ports route to; see PortsTag.
const KeyPorts = TagPrefix + "ports"

// MaxRelayed is the length of the longest range that is published on a loopback address. Incus opens a socket for each of its ports.
const MaxRelayed = 256

// Published is a range of ports of a server that routes to ports of an instance.
type Published struct {
	Address  netip.Addr // zero for all addresses; unspecified for all addresses of one IP version
	Protocol string     // "tcp" or "udp"
	Listen   int        // first port of the server
	Target   int        // first port of the instance
	Count    int
}

// ParsePublished reads the short syntax of Compose: [ADDRESS:]SERVER_PORT:INSTANCE_PORT[/PROTOCOL], where both ports may be ranges.
func ParsePublished(text string) (Published, error) {
	rest, protocol, given := strings.Cut(text, "/")
	p := Published{Protocol: "tcp"}
	if given {
		p.Protocol = strings.ToLower(protocol)
	}
	if p.Protocol != "tcp" && p.Protocol != "udp" {
		return Published{}, fmt.Errorf("the protocol must be tcp or udp, not %q", protocol)
	}
	rest, target := cutLast(rest)
	address, listen := cutLast(rest)
	if listen == "" {
		return Published{}, errors.New("it needs a port of the server and a port of the instance, as in \"8080:80\"")
	}
	var (
		err     error
		targets int
	)
	p.Listen, p.Count, err = parseRange(listen)
	if err != nil {
		return Published{}, err
	}
	p.Target, targets, err = parseRange(target)
	if err != nil {
		return Published{}, err
	}
	if targets != p.Count {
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

func cutLast(text string) (before, after string) {
	at := strings.LastIndex(text, ":")
	return text[:max(at, 0)], text[at+1:]
}

func parseRange(text string) (first, count int, err error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	low, wrong := strconv.ParseUint(from, 10, 16)
	high, err := strconv.ParseUint(to, 10, 16)
	if wrong != nil || err != nil || low == 0 || high < low {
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

// ListenText returns the ports of the server, such as "80" or "8000-8010".
func (p Published) ListenText() string { return rangeText(p.Listen, p.Count) }

// TargetText returns the ports of the instance.
func (p Published) TargetText() string { return rangeText(p.Target, p.Count) }

// String returns the shortest text from which ParsePublished reads p.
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

// Wildcard reports whether p is on all addresses, of one IP version or of both.
func (p Published) Wildcard() bool { return !p.Address.IsValid() || p.Address.IsUnspecified() }

// Has reports whether a port of the server is in p's range.
func (p Published) Has(protocol string, port int) bool {
	return p.Protocol == protocol && p.Listen <= port && port < p.Listen+p.Count
}

// Overlaps reports whether p and q need the same port of an address.
func (p Published) Overlaps(q Published) bool {
	if !p.Has(q.Protocol, q.Listen) && !q.Has(p.Protocol, p.Listen) {
		return false
	}
	return !p.Address.IsValid() || !q.Address.IsValid() || p.Address == q.Address || ((p.Wildcard() || q.Wildcard()) && p.Address.Is4() == q.Address.Is4())
}

// HasDHCP reports whether p has a port on which the DHCP servers of managed bridges listen. They bind it on all addresses.
func (p Published) HasDHCP() bool { return p.Has("udp", 67) || p.Has("udp", 547) }

// Loopback returns the loopback address on which a container publishes p, and whether there is one.
func (p Published) Loopback() (netip.Addr, bool) {
	switch {
	case p.Address.IsLoopback():
		return p.Address, true
	case !p.Wildcard() || p.Count > MaxRelayed || p.HasDHCP():
		return netip.Addr{}, false
	case p.Address.Is6():
		return netip.IPv6Loopback(), true
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1}), true
}

// PublishedTargets returns the TCP ports of the instance to which ports lead. Of a range, it returns at most MaxRelayed.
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

// PortsOf reads KeyPorts. It leaves out what it can't read.
func PortsOf(config map[string]string) []Published {
	var all []Published
	for text := range strings.SplitSeq(config[KeyPorts], ",") {
		if p, err := ParsePublished(text); err == nil {
			all = append(all, p)
		}
	}
	return all
}

// PortDevicePrefix begins the names of the proxy devices that publish ports.
const PortDevicePrefix = "homelab-ops-port-"

// Listeners returns the ports of the server that a device takes, whoever has made it. Target is 0 unless the device maps range to range.
func Listeners(device map[string]string) []Published {
	if device["type"] != "proxy" || cmp.Or(device["bind"], "host") != "host" {
		return nil
	}
	protocol, address, ranges := ProxyAddress(device["listen"])
	_, _, targets := ProxyAddress(device["connect"])
	if address.IsUnspecified() && !IsTrue(device["nat"]) {
		address = netip.Addr{} // such a socket accepts both IP versions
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
