//go:build linux

package main

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// answerNames returns the name server. The dnsmasq of the bridge passes the names of replicas on to it.
func (n *node) answerNames(protocol string) func() error {
	server := &dns.Server{Net: protocol, Addr: netip.AddrPortFrom(n.Address.Addr(), 53).String(), Handler: n}
	return server.ListenAndServe
}

// ServeDNS answers with a TTL of 0, so that no cache keeps a replica that has left.
func (n *node) ServeDNS(w dns.ResponseWriter, request *dns.Msg) {
	question := request.Question[0] // the server has refused any other number
	name := strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(question.Name), "."), ".incus")
	n.mu.Lock()
	all, known := n.config.Names[name]
	if address, isHost := n.hosts[name]; isHost {
		all, known = []netip.Addr{address}, true
	}
	now := time.Now()
	addresses := n.ready.Prefer(n.seen.Resolve(all, now), now)
	n.mu.Unlock()

	reply := new(dns.Msg).SetReply(request)
	reply.Authoritative = true
	reply.RecursionAvailable = true
	reply.Compress = true
	if !known {
		reply.Rcode = dns.RcodeNameError
	}
	if question.Qtype == dns.TypeA {
		for _, at := range rand.Perm(len(addresses)) { // most clients take the first
			header := dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
			reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: addresses[at].AsSlice()})
		}
	}
	_ = w.WriteMsg(reply) // the client asks again
}
