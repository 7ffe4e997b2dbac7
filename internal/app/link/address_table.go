package link

import (
	"net/netip"
	"slices"
	"time"
)

// This file tracks on which node each address of the bridge currently is. A link uses this table to route packets to the right peer, and to answer
// DNS queries with the addresses of running instances.

const (
	// ScanInterval is the interval at which a link scans for the addresses on its node, and reports them to its peers.
	ScanInterval = 500 * time.Millisecond
	// PresenceTTL is how long an address counts as present after it was last seen.
	PresenceTTL = 4 * ScanInterval
)

// OwnNode is the node name that AddressTable uses for the link's own node.
const OwnNode = ""

// AddressTable records on which node, and when, each address was last seen. It is not safe for concurrent use.
type AddressTable map[netip.Addr]lastSeen

type lastSeen struct {
	node string
	time time.Time
}

// Record notes that address was seen on node, and reports whether its route has to change. A peer's report is ignored while the address is present on
// the link's own node, because the report may be about an instance that has stopped since.
func (s AddressTable) Record(address netip.Addr, node string, now time.Time) (moved bool) {
	last, known := s[address]
	if node != OwnNode && last.node == OwnNode && s.Present(address, now) {
		return false
	}
	s[address] = lastSeen{node, now}
	return !known || last.node != node
}

// Present reports whether address was recently seen on any node.
func (s AddressTable) Present(address netip.Addr, now time.Time) bool {
	last, known := s[address]
	return known && now.Sub(last.time) < PresenceTTL
}

// Local returns the addresses that are present on the link's own node.
func (s AddressTable) Local(now time.Time) (all []netip.Addr) {
	for address, last := range s {
		if last.node == OwnNode && s.Present(address, now) {
			all = append(all, address)
		}
	}
	return all
}

// Forget removes the addresses that are no longer in the configuration c, and those on nodes that are no longer peers. It returns the removed addresses.
func (s AddressTable) Forget(c Config) (dropped []netip.Addr) {
	for address, last := range s {
		peerIndex := slices.IndexFunc(c.Peers, func(p Peer) bool { return p.Node == last.node })
		isOnPeerNode := peerIndex >= 0
		isPeerAddress := isOnPeerNode && c.Peers[peerIndex].Own == address // the address of the peer link itself
		isServiceAddress := (isOnPeerNode || last.node == OwnNode) && slices.Contains(c.Addresses, address)
		if !isPeerAddress && !isServiceAddress {
			delete(s, address)
			dropped = append(dropped, address)
		}
	}
	return dropped
}

// Resolve filters the addresses of a DNS name down to those that are present. If none is present, it returns all of them, because many programs exit
// if a name doesn't resolve, but retry if a connection fails.
func (s AddressTable) Resolve(addresses []netip.Addr, now time.Time) []netip.Addr {
	present := slices.DeleteFunc(slices.Clone(addresses), func(address netip.Addr) bool { return !s.Present(address, now) })
	if len(present) == 0 {
		return slices.Clone(addresses)
	}
	return present
}

// Remote maps each address that was last seen on another node to the peer on that node.
func (s AddressTable) Remote(peers []Peer) map[netip.Addr]Peer {
	all := map[netip.Addr]Peer{}
	for address, last := range s {
		if at := slices.IndexFunc(peers, func(p Peer) bool { return p.Node == last.node }); at >= 0 {
			all[address] = peers[at]
		}
	}
	return all
}
