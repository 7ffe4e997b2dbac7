//go:build linux

package main

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// This file is the link's DNS server. The bridge's dnsmasq forwards queries for the names of replicas to it.

// dnsServer returns a function that serves DNS over the given protocol, "udp" or "tcp".
func (n *node) dnsServer(protocol string) func() error {
	server := &dns.Server{Net: protocol, Addr: netip.AddrPortFrom(n.Address.Addr(), 53).String(), Handler: n}
	return server.ListenAndServe
}

// ServeDNS answers a query with the addresses of a name, preferring those of replicas that are running and ready. The TTL is 0, so that no cache keeps the
// address of a replica that is gone.
func (n *node) ServeDNS(w dns.ResponseWriter, request *dns.Msg) {
	question := request.Question[0] // the server rejects requests that don't have exactly one question
	name := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(question.Name), "."), ".incus")

	n.mu.Lock()
	all, known := n.config.Names[name]
	if address, isHost := n.hosts[name]; isHost {
		all, known = []netip.Addr{address}, true
	}
	now := time.Now()
	addresses := n.ready.Prefer(n.locations.Resolve(all, now), now)
	n.mu.Unlock()

	reply := new(dns.Msg).SetReply(request)
	reply.Authoritative = true
	reply.RecursionAvailable = true
	reply.Compress = true
	if !known {
		reply.Rcode = dns.RcodeNameError
	}
	if question.Qtype == dns.TypeA {
		for _, i := range rand.Perm(len(addresses)) { // shuffled, because most clients use the first address
			header := dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
			reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: addresses[i].AsSlice()})
		}
	}
	_ = w.WriteMsg(reply) // if this fails, the client retries
}
