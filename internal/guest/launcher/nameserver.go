//go:build linux

package main

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// A container with a static address starts even if the server's firewall drops all that it sends. This file detects that before the program starts, and
// so before a VPN client can set up a firewall of its own.

// awaitNameServer waits until the bridge's name server answers, and keeps launcher.NoNameServerFile for as long as it hasn't. Only a candidate, which
// is still in its health gate, waits for longer than launcher.NameServerTimeout.
func awaitNameServer(server netip.Addr) {
	if !addressOf("eth0").Contains(server) { // the server is unset, or this is a copy of the instance on another bridge
		return
	}

	for began := time.Now(); !answers(server); sleepUnlessStopped(shortDelay) {
		_ = os.WriteFile(launcher.NoNameServerFile, []byte(server.String()), 0o644) // the file only explains a failed health gate
		if time.Since(began) > launcher.NameServerTimeout && !isCandidate() {
			fmt.Fprintf(os.Stderr, "launcher: the name server %s doesn't answer. The server's firewall probably drops the packets of this bridge.\n", server)
			return
		}
	}
	_ = os.Remove(launcher.NoNameServerFile)
}

// answers reports whether a bridge's name server responds to a query that it passes on to no other server.
func answers(server netip.Addr) bool {
	_, err := lookUp(net.JoinHostPort(server.String(), "53"), "_gateway."+bridgeDomain+".", 500*time.Millisecond)
	return err == nil
}
