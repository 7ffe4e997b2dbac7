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

// This file learns the names of instances; see link.Hosts.

// hostsPort is the port from and to which the links send the names.
const hostsPort = 9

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
			n.noteHosts(from.Addr().Unmap(), buffer[:size])
		}
	}
}

func (n *node) sendHosts(socket *net.UDPConn) {
	for range time.Tick(link.Pulse) {
		for _, datagram := range n.learnHosts() {
			for _, peer := range n.current().Peers {
				_, _ = socket.WriteToUDPAddrPort(datagram, netip.AddrPortFrom(peer.Own, hostsPort)) // the next pulse sends it again
			}
		}
	}
}

// learnHosts asks for the names of the addresses on this node, and returns them for the peers.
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

// leasedName returns the name that the dnsmasq of this node has for an address; empty for none.
func (n *node) leasedName(address netip.Addr) string {
	reverse, _ := dns.ReverseAddr(address.String()) // can't fail for an address
	question := new(dns.Msg).SetQuestion(reverse, dns.TypePTR)
	client := dns.Client{Timeout: link.Pulse / 5}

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
