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

// node is the state of a link.
type node struct {
	link.Settings
	tunnel *tunnel // nil on one node
	failed chan error
	news   chan struct{} // has a value if the peers should get a report before the next pulse

	mu     sync.Mutex
	config link.Config
	seen   link.AddressTable
	ready  link.Readiness
	hosts  link.Hosts
}

// newNode sets the network up, and starts all parts of the link.
func newNode(settings link.Settings) (n *node, err error) {
	n = &node{
		Settings: settings, failed: make(chan error), news: make(chan struct{}, 1),
		seen: link.AddressTable{}, ready: link.Readiness{}, hosts: link.Hosts{},
	}
	if err := joinBridge(settings); err != nil {
		return nil, fmt.Errorf("could not join the bridge: %w", err)
	}
	parts := []func() error{n.watchBridge, n.hearBeacons, n.answerNames("udp"), n.answerNames("tcp"), n.answerCommands}
	if settings.Tunnel != nil {
		n.tunnel, err = openTunnel(*settings.Tunnel)
		if err != nil {
			return nil, fmt.Errorf("could not open the tunnel: %w", err)
		}
		parts = append(parts, n.exchangeReports, n.fitWire)
	}
	if settings.Learns {
		parts = append(parts, n.exchangeHosts)
	}
	var stored link.Config
	if err := load(configFile, &stored); err != nil {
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

func (n *node) configure(c link.Config) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	former := n.config
	n.config = c
	dropped := n.seen.Forget(c)
	if n.tunnel == nil {
		return nil
	}
	errs := []error{n.tunnel.setPeers(former.Peers, c.Peers), hideOutsiders(c.Addresses)}
	for _, address := range dropped {
		errs = append(errs, n.tunnel.unroute(address))
	}
	for _, peer := range c.Peers {
		errs = append(errs, n.tunnel.route(peer.Own, peer))
	}
	for address, peer := range n.seen.Remote(c.Peers) { // a replaced link has a new key
		errs = append(errs, n.tunnel.route(address, peer))
	}
	n.tellPeers()
	return errors.Join(errs...)
}

func (n *node) current() link.Config {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.config
}

func (n *node) status() (s link.Status) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tunnel != nil {
		s.Key = n.tunnel.publicKey()
	}
	for _, peer := range n.config.Peers {
		if !peer.Away && !n.seen.Present(peer.Own, time.Now()) {
			s.Silent = append(s.Silent, peer.Node)
		}
	}
	return s
}

// noteLocal records that an address is on the bridge of this node.
func (n *node) noteLocal(address netip.Addr) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(n.config.Addresses, address) {
		return nil
	}
	now := time.Now()
	if !n.seen.Present(address, now) {
		n.ready.RecordArrival(address, now)
		n.tellPeers()
	}
	if !n.seen.Record(address, link.Here, now) || n.tunnel == nil {
		return nil
	}
	n.tellPeers()
	return n.tunnel.unroute(address)
}

// noteBeacon records what a replica on this node has said.
func (n *node) noteBeacon(b launcher.Beacon) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Contains(n.config.Addresses, b.Address) && n.ready.Record(b.Address, b.Ready, time.Now()) {
		n.tellPeers()
	}
}

// report returns what the link knows about its own node.
func (n *node) report() link.Report {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	present := n.seen.Local(now)
	unready := slices.DeleteFunc(slices.Clone(present), func(address netip.Addr) bool { return n.ready.Ready(address, now) })
	return link.Report{Present: present, Unready: unready}
}

// noteReport records what the link at from has reported.
func (n *node) noteReport(from netip.Addr, report link.Report) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := slices.IndexFunc(n.config.Peers, func(p link.Peer) bool { return p.Own == from })
	if at < 0 {
		return nil
	}
	peer := n.config.Peers[at]
	now := time.Now()
	n.seen.Record(from, peer.Node, now)
	var errs []error
	for _, address := range report.Present {
		if !slices.Contains(n.config.Addresses, address) {
			continue
		}
		n.ready.Record(address, !slices.Contains(report.Unready, address), now)
		if n.seen.Record(address, peer.Node, now) {
			errs = append(errs, n.tunnel.route(address, peer))
		}
	}
	return errors.Join(errs...)
}

// noteHosts records the names that the link at from has sent.
func (n *node) noteHosts(from netip.Addr, datagram []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.ContainsFunc(n.config.Peers, func(p link.Peer) bool { return p.Own == from }) {
		n.hosts.RecordDatagram(datagram, n.config.Addresses)
	}
}

func (n *node) tellPeers() {
	select {
	case n.news <- struct{}{}:
	default:
	}
}
