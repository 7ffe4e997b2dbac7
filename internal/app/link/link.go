// Package link has what the provider and a link share. A link is a small container on each node, on the bridge of a stack or of a
// homelabops_network. It answers for the names of replicas, and carries the packets for instances on other nodes through a tunnel.
//
// Each node has its own copy of a bridge, with the same subnet. A link finds out by ARP which addresses are on its node, and tells the other
// links. So a rollback or a move needs no new routes from the provider.
package link

import (
	"net/netip"
	"slices"
)

// Program is the path of a link's only file.
const Program = "/sbin/init"

// Variable has the Settings as JSON.
const Variable = "HOMELABOPS_LINK"

// The commands of Program. Each prints a Status as JSON.
const (
	ReadStatus = "status"
	Configure  = "configure" // reads a Config from its input
	AwaitPeers = "await"     // waits some seconds for a Status without silent peers
)

// Settings stay the same for the life of a link. A provider replaces the links of any other build, so the JSON in this file may change.
type Settings struct {
	Address netip.Prefix // the same on each node, so that one line of dnsmasq fits all
	Gateway netip.Addr
	Tunnel  *Tunnel // nil if the bridge stays on one node
	Learns  bool    // it answers for Hosts instead of Config.Names
}

// Tunnel is a link's end of the tunnel.
type Tunnel struct {
	Own   netip.Addr // in the subnet of the bridge. Other nodes see it as the source of all clients from outside the bridge.
	Port  uint16     // UDP, on each node
	Plain bool       // without encryption
}

// Config holds the settings that an apply sends to a running link. The link stores it for its next start.
type Config struct {
	Peers     []Peer
	Addresses []netip.Addr            // all that services may have
	Names     map[string][]netip.Addr // of the replicas that serve
}

// Peer is the link of another node.
type Peer struct {
	Node     string
	Endpoint netip.Addr // of the node
	Own      netip.Addr // see Tunnel
	Key      string     // public, in hexadecimal
	// Away is set if its node is offline or evacuated. Its Key may then be unknown.
	Away bool
}

// After returns the configuration with the keys that only a former one has. So the link of a node that returns needs no apply.
func (c Config) After(former Config) Config {
	var peers []Peer
	for _, peer := range c.Peers {
		if peer.Away && peer.Key == "" {
			at := slices.IndexFunc(former.Peers, func(p Peer) bool { return p.Node == peer.Node })
			if at < 0 {
				continue
			}
			peer.Key = former.Peers[at].Key
		}
		peers = append(peers, peer)
	}
	c.Peers = peers
	return c
}

// Status describes the present state of a link.
type Status struct {
	Key    string   // public. The private key never leaves the link.
	Silent []string // the nodes of the peers that it doesn't hear, unless they have Away
}
