//go:build linux

package main

import (
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file learns the names of the instances on a homelabops_network; see link.Hosts. Each link looks up the names of the addresses on its own node in
// that node's dnsmasq, and sends them to its peers. Every link can then resolve every instance.

// hostsPort is the UDP source and destination port for the names, inside the tunnel.
const hostsPort = 9

// exchangeHosts sends this node's names to the peers and records theirs. It returns only after an error.
func (n *node) exchangeHosts() error {
	socket, err := n.listenInTunnel(hostsPort)
	if err != nil {
		return err
	}
	go n.sendHosts(socket)

	buffer := make([]byte, 1<<11)
	for {
		size, from, err := socket.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return err
		}
		if from.Port() == hostsPort {
			n.recordHosts(from.Addr().Unmap(), buffer[:size])
		}
	}
}

func (n *node) sendHosts(socket *net.UDPConn) {
	for range time.Tick(link.ScanInterval) {
		for _, datagram := range n.learnHosts() {
			for _, peer := range n.currentConfig().Peers {
				_, _ = socket.WriteToUDPAddrPort(datagram, netip.AddrPortFrom(peer.Own, hostsPort)) // if this fails, the next pulse sends it again
			}
		}
	}
}

// learnHosts looks up and records the names of the addresses on this node. It returns them as datagrams for the peers.
func (n *node) learnHosts() [][]byte {
	present := n.report().Present
	found := map[string]netip.Addr{}
	for _, address := range present {
		if name := n.leasedName(address); name != "" {
			found[name] = address
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	for name, address := range found {
		n.hosts.Record(name, address)
	}
	return n.hosts.Datagrams(present)
}

// leasedName makes a reverse lookup of an address in this node's dnsmasq. It returns "" if there is no name.
func (n *node) leasedName(address netip.Addr) string {
	reverse, _ := dns.ReverseAddr(address.String()) // can't fail for a valid address
	question := new(dns.Msg).SetQuestion(reverse, dns.TypePTR)
	client := dns.Client{Timeout: link.ScanInterval / 5}

	reply, _, err := client.Exchange(question, netip.AddrPortFrom(n.Gateway, 53).String())
	if err != nil || len(reply.Answer) == 0 {
		return ""
	}
	record, isName := reply.Answer[0].(*dns.PTR)
	if !isName {
		return ""
	}
	return strings.TrimSuffix(record.Ptr, ".incus.")
}
