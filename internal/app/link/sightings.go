package link

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// Pulse is how often a link looks for the addresses on its node, and reports them.
	Pulse = 500 * time.Millisecond
	// Memory is how long an address counts as present after it was seen.
	Memory = 4 * Pulse
)

// Here stands for a link's own node.
const Here = ""

// AddressTable knows on which node each address was seen last. It is not safe for concurrent use.
type AddressTable map[netip.Addr]sighting

type sighting struct {
	node string
	time time.Time
}

// Record records that a node has an address, and reports whether its route changes. What the link has just seen itself counts more than a
// report, which may be of an instance that has stopped since.
func (s AddressTable) Record(address netip.Addr, node string, now time.Time) (moved bool) {
	last, known := s[address]
	if node != Here && last.node == Here && s.Present(address, now) {
		return false
	}
	s[address] = sighting{node, now}
	return !known || last.node != node
}

// Present reports whether any node has an address.
func (s AddressTable) Present(address netip.Addr, now time.Time) bool {
	last, known := s[address]
	return known && now.Sub(last.time) < Memory
}

// Local returns the addresses that the link's own node has.
func (s AddressTable) Local(now time.Time) (all []netip.Addr) {
	for address, last := range s {
		if last.node == Here && s.Present(address, now) {
			all = append(all, address)
		}
	}
	return all
}

// Forget drops the addresses that a configuration no longer has, and those of nodes that are no longer peers. It returns them.
func (s AddressTable) Forget(c Config) (dropped []netip.Addr) {
	for address, last := range s {
		at := slices.IndexFunc(c.Peers, func(p Peer) bool { return p.Node == last.node })
		ofPeer := at >= 0 && c.Peers[at].Own == address
		ofService := (at >= 0 || last.node == Here) && slices.Contains(c.Addresses, address)
		if !ofPeer && !ofService {
			delete(s, address)
			dropped = append(dropped, address)
		}
	}
	return dropped
}

// Resolve returns those addresses of a name that are present. If none is, it returns all: many programs end if a name doesn't resolve, but try
// again if a connection fails.
func (s AddressTable) Resolve(addresses []netip.Addr, now time.Time) []netip.Addr {
	present := slices.DeleteFunc(slices.Clone(addresses), func(address netip.Addr) bool { return !s.Present(address, now) })
	if len(present) == 0 {
		return slices.Clone(addresses)
	}
	return present
}

// Remote returns the peer at which each address of another node was seen last.
func (s AddressTable) Remote(peers []Peer) map[netip.Addr]Peer {
	all := map[netip.Addr]Peer{}
	for address, last := range s {
		if at := slices.IndexFunc(peers, func(p Peer) bool { return p.Node == last.node }); at >= 0 {
			all[address] = peers[at]
		}
	}
	return all
}
