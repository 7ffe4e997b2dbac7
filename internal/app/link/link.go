// Package link contains the definitions that the provider and the link program share. A link is a small container that runs on each node, attached to
// the bridge of a stack or of a homelabops_network. It answers DNS queries for the names of replicas, and forwards packets for instances on other
// nodes through a tunnel to the links there, its peers.
//
// Each node has its own copy of the bridge, with the same subnet. A link uses ARP to find out which addresses are on its node, and reports them to
// its peers. The provider therefore doesn't have to update any routes after a rollback or a move.
package link

import (
	"net/netip"
	"slices"
)

// Program is the path of the link program, which is the only file in a link's container.
const Program = "/sbin/init"

// Variable is the environment variable that holds the Settings, as JSON.
const Variable = "HOMELABOPS_LINK"

// Subcommands of Program. Each prints a Status as JSON.
const (
	ReadStatus = "status"
	Configure  = "configure" // reads a Config from standard input
	AwaitPeers = "await"     // waits a few seconds until no peer is silent
)

// Settings are fixed for the lifetime of a link. The JSON format of the types in this file may change between releases, because the provider replaces
// all links that run a different build of the program.
type Settings struct {
	Address netip.Prefix // the link's address; the same on every node, so that a single line of dnsmasq configuration works everywhere
	Gateway netip.Addr
	Tunnel  *Tunnel // nil if the bridge exists on only one node
	Learns  bool    // answer DNS queries from the learned Hosts instead of Config.Names
}

// Tunnel describes a link's end of the tunnel between the nodes.
type Tunnel struct {
	// Own is an address in the bridge's subnet that only this link has. Other nodes see it as the source address of all clients from outside the bridge.
	Own   netip.Addr
	Port  uint16 // UDP port of the tunnel on every node
	Plain bool   // the tunnel is not encrypted
}

// Config holds the settings that an apply sends to a running link. The link stores it for its next start.
type Config struct {
	Peers     []Peer
	Addresses []netip.Addr            // all addresses that services may have
	Names     map[string][]netip.Addr // the addresses of the serving replicas, by DNS name
}

// Peer describes the link on another node.
type Peer struct {
	Node     string
	Endpoint netip.Addr // address of the node
	Own      netip.Addr // the address in the bridge's subnet that only this peer has
	Key      string     // public key, in hexadecimal
	// Away is set if the peer's node is offline or evacuated. Key may then be empty.
	Away bool
}

// WithKeysFrom returns c with the missing keys of offline (Away) peers filled in from the previous configuration, so that a peer can reconnect without an
// apply when its node returns. An offline peer without a key is dropped if the previous configuration doesn't list it.
func (c Config) WithKeysFrom(previous Config) Config {
	var peers []Peer
	for _, peer := range c.Peers {
		if peer.Away && peer.Key == "" {
			at := slices.IndexFunc(previous.Peers, func(p Peer) bool { return p.Node == peer.Node })
			if at < 0 {
				continue
			}
			peer.Key = previous.Peers[at].Key
		}
		peers = append(peers, peer)
	}
	c.Peers = peers
	return c
}

// Status describes the current state of a link.
type Status struct {
	Key    string   // public key; the private key never leaves the link
	Silent []string // nodes of the peers from which the link receives nothing, except for offline and evacuated nodes
}
