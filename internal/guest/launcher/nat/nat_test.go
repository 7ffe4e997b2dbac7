package nat

import (
	"net/netip"
	"strings"
	"syscall"
	"testing"
)

var addresses = strings.NewReplacer("client", "192.0.2.9", "server6", "[fd00::1]", "server", "192.0.2.1", "own", "10.0.0.2", "next", "10.0.0.3")

// flow reads a kind, the sender and the destination of the first packet, and then those of the reply.
func flow(text string) Flow {
	words := strings.Fields(addresses.Replace(text))
	at := func(n int) netip.AddrPort { return netip.MustParseAddrPort(words[n]) }
	f := Flow{Protocol: syscall.IPPROTO_TCP, Original: Direction{at(1), at(2)}, Reply: Direction{at(3), at(4)}, IsConnected: words[0] == "connected"}
	if words[0] == "udp" {
		f.Protocol = syscall.IPPROTO_UDP
	}
	return f
}

func TestWhichFlowsTheServerForgets(t *testing.T) {
	address := func(name string) netip.Addr { return netip.MustParseAddr(addresses.Replace(name)) }
	to := func(target string) []Rule {
		return []Rule{
			{Protocol: syscall.IPPROTO_UDP, First: 53, Last: 54, Target: address(target)},
			{Protocol: syscall.IPPROTO_TCP, Address: address("server"), First: 80, Last: 80, Target: address(target), TargetPort: 8080},
		}
	}
	fresh := View{InstanceAddrs: []netip.Addr{address("own")}, ServerAddrs: []netip.Addr{address("server"), address("10.0.0.1"), address("fd00::1")}}
	open := fresh.WithRules(to("own"))
	moved, closed := open.WithRules(to("next")), open.WithRules(nil)

	for _, c := range []struct {
		what string
		view View
		flow string
		want FlowAction
	}{
		{"a client that has tried the closed port", open, "udp client:9 server:53 server:53 client:9", Forget},
		{"a client of the predecessor", open, "udp client:9 server:54 next:54 client:9", Forget},
		{"its own client", open, "udp client:9 server:53 own:53 client:9", Keep},
		{"a client of another replica", open.WithRules(append(to("own"), to("next")...)), "udp client:9 server:53 next:53 client:9", Keep},
		{"a lower port", open, "udp client:9 server:52 server:52 client:9", Keep},
		{"a higher port", open, "udp client:9 server:55 server:55 client:9", Keep},
		{"another protocol", open, "udp client:9 server:80 server:80 client:9", Keep},
		{"another IP version", open, "udp server6:9 server6:53 server6:53 server6:9", Keep},
		{"a question to another machine", open, "udp own:9 client:53 client:53 server:9", Keep},
		{"another address", open, "reset client:9 10.0.0.1:80 10.0.0.1:80 client:9", Keep},
		{"the port of a stranger", fresh.WithRules(to("next")), "udp client:9 server:53 server:53 client:9", Keep},
		{"its client after a switch", moved, "udp client:9 server:53 own:53 client:9", Forget},
		{"its client at a closed port", closed, "udp client:9 server:53 own:53 client:9", Forget},
		{"a process that has taken the closed port", closed, "udp client:9 server:53 server:53 client:9", Keep},
		{"a peer to which it has sent first", open, "udp own:53 client:9 client:9 server:53", Keep},
		{"that peer after a switch", moved, "udp own:53 client:9 client:9 server:53", Forget},
		{"a stranger that sends from that port", open, "udp next:53 client:9 client:9 server:53", Keep},
		{"its connection from that port", moved, "connected own:80 client:9 client:9 server:80", Keep},
		{"a connection after a switch", moved, "connected client:9 server:80 own:8080 client:9", Draining},
		{"that connection after a reset", moved, "reset client:9 server:80 own:8080 client:9", Forget},
		{"a reset without a switch", open, "reset client:9 server:80 own:8080 client:9", Keep},
		{"a reset from its former port", open, "reset client:9 server:80 own:3000 client:9", Forget},
		{"a connection of the predecessor", open, "connected client:9 server:80 next:8080 client:9", Keep},
	} {
		if got := c.view.Classify(flow(c.flow)); got != c.want {
			t.Errorf("%s: got %d, want %d", c.what, got, c.want)
		}
	}
}
