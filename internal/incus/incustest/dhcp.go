package incustest

import (
	"maps"
	"net/netip"
)

// This file simulates a quirk of dnsmasq: an instance doesn't get its static address while another MAC address still holds a DHCP lease on it.

// staticLease identifies the lease of a static address on one cluster member. Each member runs its own dnsmasq for a bridge.
type staticLease struct {
	member  string
	address netip.Addr
}

// leaseStatic returns the address that a device with a static address actually gets: that address, or a free one if the static address is leased to a
// different MAC address. Devices that set hwaddr are not tracked, because Incus ends their leases on each change. The caller holds the lock.
func (s *Server) leaseStatic(n *network, i *instance, device string, static netip.Addr) netip.Addr {
	_, devices := s.expand(i)
	if n.Type != "bridge" || devices[device]["hwaddr"] != "" {
		return static
	}

	mac, lease := i.Config["volatile."+device+".hwaddr"], staticLease{i.Location, static}
	n.release(i.Location, mac)
	if n.statics[lease] != "" {
		return s.freeAddress(n)
	}
	n.statics[lease] = mac
	return static
}

// release ends the leases of a MAC address on a member.
func (n *network) release(member, mac string) {
	maps.DeleteFunc(n.statics, func(lease staticLease, holder string) bool { return lease.member == member && holder == mac })
}

// releaseLeases ends the leases of an instance that is being deleted. The caller holds the lock.
func (s *Server) releaseLeases(i *instance) {
	_, devices := s.expand(i)
	for name, device := range devices {
		if n := s.network(networkOf(device)); n != nil {
			n.release(i.Location, hardwareAddress(i, name, device))
		}
	}
}
