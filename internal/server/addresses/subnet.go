// Package addresses assigns each instance on a homelabops_network an IP address that is unique across all nodes of the cluster.
//
// Incus doesn't guarantee that: it accepts the same address on two nodes, and it hides the devices of instances on an offline node. The package
// therefore keeps its own allocation table (type Allocations, called the ledger in stored names and errors) in an Incus profile.
package addresses

import (
	"fmt"
	"net/netip"
)

// The allowed prefix lengths of a subnet. The size is limited because the link container on each node (see package link) probes every address of the
// pool twice a second.
const (
	largestBits  = 23
	smallestBits = 26
)

// Subnet is the address range of a network. The first eighth is reserved for the gateway and the link containers, and the last sixteenth for DHCP.
// The rest is the pool from which Apps get their addresses. This division is part of app.Format.
type Subnet struct{ netip.Prefix }

// ParseSubnet parses a subnet in CIDR notation. It returns an error if the subnet is not suitable for a homelabops_network.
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

func (s Subnet) allAddresses() (all []netip.Addr) {
	for address := s.Addr(); s.Contains(address); address = address.Next() {
		all = append(all, address)
	}
	return all
}

// Gateway returns the bridge's own address, which is the same on every node.
func (s Subnet) Gateway() netip.Prefix { return netip.PrefixFrom(s.Addr().Next(), s.Bits()) }

// Pool returns the addresses that can be allocated to Apps, in ascending order.
func (s Subnet) Pool() []netip.Addr {
	all := s.allAddresses()
	return all[len(all)/8 : len(all)-len(all)/16]
}

// DHCPAddresses returns the addresses that DHCP gives to instances without an allocated address. Traffic for these addresses stays on its node.
func (s Subnet) DHCPAddresses() []netip.Addr {
	all := s.allAddresses()
	return all[len(all)-len(all)/16 : len(all)-1]
}

// FormatRange formats a sorted, non-empty list of addresses as an Incus range, "FIRST-LAST".
func FormatRange(all []netip.Addr) string { return fmt.Sprintf("%s-%s", all[0], all[len(all)-1]) }
