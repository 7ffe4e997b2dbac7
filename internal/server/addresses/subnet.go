// Package addresses gives each instance on a homelabops_network an address that no other instance has, on any node.
//
// Incus accepts one address on two nodes, and an offline node hides the devices of its instances. So a ledger in a profile is the only guard.
package addresses

import (
	"fmt"
	"net/netip"
)

// A link asks for each address of the pool twice a second, which limits the size of a subnet.
const (
	largestBits  = 23
	smallestBits = 26
)

// Subnet divides the addresses of a network. Its first eighth is for the gateway and the links, its last sixteenth for DHCP, and the rest is the pool.
// These parts belong to app.Format.
type Subnet struct{ netip.Prefix }

// ParseSubnet returns an error unless a network can have a subnet.
func ParseSubnet(text string) (Subnet, error) {
	prefix, err := netip.ParsePrefix(text)
	switch {
	case err != nil || !prefix.Addr().Is4():
		return Subnet{}, fmt.Errorf("%q is not an IPv4 subnet such as \"10.77.0.0/24\"", text)
	case prefix.Bits() < largestBits || prefix.Bits() > smallestBits:
		return Subnet{}, fmt.Errorf("%s is too large or too small. Choose a size from /%d to /%d", text, largestBits, smallestBits)
	case prefix != prefix.Masked():
		return Subnet{}, fmt.Errorf("%s is an address in a subnet. Write %q", text, prefix.Masked())
	case !prefix.Addr().IsGlobalUnicast():
		return Subnet{}, fmt.Errorf("%s is reserved. Choose a private subnet such as \"10.77.0.0/24\"", text)
	}
	return Subnet{prefix}, nil
}

func (s Subnet) all() (all []netip.Addr) {
	for address := s.Addr(); s.Contains(address); address = address.Next() {
		all = append(all, address)
	}
	return all
}

// Gateway returns the address that each node has.
func (s Subnet) Gateway() netip.Prefix { return netip.PrefixFrom(s.Addr().Next(), s.Bits()) }

// Pool returns the addresses that instances get from the ledger, in ascending order.
func (s Subnet) Pool() []netip.Addr {
	all := s.all()
	return all[len(all)/8 : len(all)-len(all)/16]
}

// Dynamic returns the addresses that DHCP gives to all other instances. Those stay on their node.
func (s Subnet) Dynamic() []netip.Addr {
	all := s.all()
	return all[len(all)-len(all)/16 : len(all)-1]
}

// Span returns the first and the last of some addresses, as Incus writes a range.
func Span(all []netip.Addr) string { return fmt.Sprintf("%s-%s", all[0], all[len(all)-1]) }
