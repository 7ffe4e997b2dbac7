//go:build linux

package main

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file holds the state that the link's goroutines share: on which node each address is, and whether it is ready. It keeps the routes into the tunnel
// in sync with that state.

// node is the state of this link. It is so named because each Incus node has one link for the bridge.
type node struct {
	link.Settings
	tunnel       *tunnel       // nil if the bridge exists on only one node
	failed       chan error    // receives the error of any part that stops
	reportNeeded chan struct{} // signals that the peers should get a report before the next pulse

	mu        sync.Mutex
	config    link.Config
	locations link.AddressTable // the node on which each address was last seen
	ready     link.Readiness    // whether the replica at each address is ready
	hosts     link.Hosts        // the instance names that the link has learned, with their addresses
}

// newNode sets up the network, loads the stored configuration, and starts each part of the link in a goroutine.
func newNode(settings link.Settings) (n *node, err error) {
	n = &node{
		Settings: settings, failed: make(chan error), reportNeeded: make(chan struct{}, 1),
		locations: link.AddressTable{}, ready: link.Readiness{}, hosts: link.Hosts{},
	}
	if err := joinBridge(settings); err != nil {
		return nil, fmt.Errorf("could not join the bridge: %w", err)
	}

	parts := []func() error{n.watchBridge, n.receiveBeacons, n.dnsServer("udp"), n.dnsServer("tcp"), n.serveCommands}
	if settings.Tunnel != nil {
		n.tunnel, err = openTunnel(*settings.Tunnel)
		if err != nil {
			return nil, fmt.Errorf("could not open the tunnel: %w", err)
		}
		parts = append(parts, n.exchangeReports, n.discoverMTU)
	}
	if settings.Learns { // the link learns the instances' names, instead of getting them in its configuration
		parts = append(parts, n.exchangeHosts)
	}

	var stored link.Config
	if err := loadJSON(configFile, &stored); err != nil {
		return nil, err
	}
	if err := n.configure(stored); err != nil {
		return nil, err
	}

	for _, part := range parts {
		go func() { n.failed <- part() }()
	}
	return n, nil
}

// configure applies a new configuration, and updates the tunnel's peers and routes.
func (n *node) configure(c link.Config) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	former := n.config
	n.config = c
	dropped := n.locations.Forget(c)
	if n.tunnel == nil {
		return nil
	}

	errs := []error{n.tunnel.setPeers(former.Peers, c.Peers), masqueradeOutsiders(c.Addresses)}
	for _, address := range dropped {
		errs = append(errs, n.tunnel.unroute(address))
	}
	for _, peer := range c.Peers {
		errs = append(errs, n.tunnel.route(peer.Own, peer)) // Own is the address of the peer itself
	}
	for address, peer := range n.locations.Remote(c.Peers) { // route these again, because a link that was replaced has a new key
		errs = append(errs, n.tunnel.route(address, peer))
	}
	n.requestReport()
	return errors.Join(errs...)
}

func (n *node) currentConfig() link.Config {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.config
}

// status returns the link's public key, and the peers from which no report has arrived recently.
func (n *node) status() (s link.Status) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tunnel != nil {
		s.Key = n.tunnel.publicKey()
	}
	for _, peer := range n.config.Peers {
		if !peer.Away && !n.locations.Present(peer.Own, time.Now()) { // Away: the peer's node is known to be offline or evacuated
			s.Silent = append(s.Silent, peer.Node)
		}
	}
	return s
}

// recordLocal records that an address was seen on this node's bridge. If the address has moved here, its route into the tunnel is removed.
func (n *node) recordLocal(address netip.Addr) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.config.Addresses, address) {
		return nil
	}
	now := time.Now()
	if !n.locations.Present(address, now) {
		n.ready.RecordArrival(address, now) // a new address is not ready until its replica says so
		n.requestReport()
	}
	if moved := n.locations.Record(address, link.OwnNode, now); !moved || n.tunnel == nil {
		return nil
	}
	n.requestReport()
	return n.tunnel.unroute(address)
}

// recordBeacon records the readiness that a replica on this node has announced.
func (n *node) recordBeacon(b launcher.Beacon) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.config.Addresses, b.Address) && n.ready.Record(b.Address, b.Ready, time.Now()) {
		n.requestReport()
	}
}

// report returns the addresses on this node and their readiness, for the peers.
func (n *node) report() link.Report {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	present := n.locations.Local(now)
	unready := slices.DeleteFunc(slices.Clone(present), func(address netip.Addr) bool { return n.ready.Ready(address, now) })
	return link.Report{Present: present, Unready: unready}
}

// recordReport records the report of the peer whose address is from, and routes any address that has moved to that peer. Unknown senders and addresses are
// ignored.
func (n *node) recordReport(from netip.Addr, report link.Report) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	index := slices.IndexFunc(n.config.Peers, func(p link.Peer) bool { return p.Own == from })
	if index < 0 {
		return nil
	}

	peer := n.config.Peers[index]
	now := time.Now()
	n.locations.Record(from, peer.Node, now)

	var errs []error
	for _, address := range report.Present {
		if !slices.Contains(n.config.Addresses, address) {
			continue
		}
		n.ready.Record(address, !slices.Contains(report.Unready, address), now)
		if moved := n.locations.Record(address, peer.Node, now); moved {
			errs = append(errs, n.tunnel.route(address, peer))
		}
	}
	return errors.Join(errs...)
}

// recordHosts records the instance names in a datagram, if from is the address of a peer.
func (n *node) recordHosts(from netip.Addr, datagram []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.ContainsFunc(n.config.Peers, func(p link.Peer) bool { return p.Own == from }) {
		n.hosts.RecordDatagram(datagram, n.config.Addresses)
	}
}

// requestReport makes sendReports send a report at once. It never blocks.
func (n *node) requestReport() {
	select {
	case n.reportNeeded <- struct{}{}:
	default:
	}
}
