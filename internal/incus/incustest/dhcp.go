package incustest

import (
	"maps"
	"net/netip"
)

// staticLease is a static address on one member. Each member has its own dnsmasq for a bridge.
type staticLease struct {
	member  string
	address netip.Addr
}

// leaseStatic returns the address of a device with a static one. Like dnsmasq, it gives another while a different MAC address has a lease on it.
// It leaves out MAC addresses in a device, whose leases Incus ends with each change. The caller holds the lock.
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

func (n *network) release(member, mac string) {
	maps.DeleteFunc(n.statics, func(lease staticLease, holder string) bool { return lease.member == member && holder == mac })
}

// releaseLeases is part of the deletion of an instance. The caller holds the lock.
func (s *Server) releaseLeases(i *instance) {
	_, devices := s.expand(i)
	for name, device := range devices {
		if n := s.network(device["network"]); n != nil {
			n.release(i.Location, hardwareAddress(i, name, device))
		}
	}
}
