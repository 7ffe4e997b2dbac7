//go:build linux

package main

import (
	"net/netip"
	"testing"
	"time"
)

func TestADrainWaitsOnlyForClientsThatExpectSomething(t *testing.T) {
	const long = time.Hour
	for name, c := range map[string]struct {
		socket
		want int
	}{
		"a request without an answer":     {socket{localPort: 80, sinceSent: 2 * long, sinceReceived: long}, 1},
		"an answer that may go on":        {socket{localPort: 80, sinceSent: time.Second, sinceReceived: long}, 1},
		"an answer to a slow client":      {socket{localPort: 80, sinceSent: long, sinceReceived: long, hasUnsent: true}, 1},
		"a connection that is kept alive": {socket{localPort: 80, sinceSent: long, sinceReceived: long}, 0},
		"the connection to its database":  {socket{localPort: 40000, sinceSent: long}, 0},
		"its own health check":            {socket{localPort: 80, sinceSent: long, localAddress: netip.IPv6Loopback()}, 0},
	} {
		c.state = stateEstablished
		if got := openRequests([]socket{c.socket, {state: stateListening, localPort: 80}}); got != c.want {
			t.Errorf("%s counts as %d", name, got)
		}
	}
}
