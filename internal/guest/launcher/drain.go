//go:build linux

package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file drains a replica that should get no more requests: it waits for open requests to finish, and makes clients give up their keep-alive
// connections.

// idleAfter is how long a connection must be silent after a response to count as an idle keep-alive connection.
const idleAfter = 10 * time.Second

// drain implements the subcommand launcher.Drain. It waits up to the given number of seconds for the open requests to finish, and prints how many are left.
func drain(seconds string) error {
	timeout, err := strconv.Atoi(seconds)
	if err != nil {
		return fmt.Errorf("%q is not a number of seconds", seconds)
	}

	// Each drain is a new process, so the process ID serves as the round number.
	warnOnError("end the connections that are kept alive", drainResetter.startRound(os.Getpid()))
	defer drainResetter.disable()

	for end := time.Now().Add(time.Duration(timeout) * time.Second); ; time.Sleep(shortDelay) {
		sockets, err := readSockets(stateEstablished | stateListening)
		if err != nil {
			return err
		}
		if open := openRequests(sockets); open == 0 || time.Now().After(end) {
			fmt.Println(open)
			return nil
		}
	}
}

// openRequests counts the connections whose clients are waiting for a response, or may still be receiving one. Outgoing and loopback connections don't
// count.
func openRequests(sockets []socket) (open int) {
	isListening := map[int]bool{}
	for _, s := range sockets {
		isListening[s.localPort] = isListening[s.localPort] || s.state == stateListening
	}

	for _, s := range sockets {
		if s.state != stateEstablished || !isListening[s.localPort] || s.localAddress.IsLoopback() {
			continue
		}
		isAnswered := s.sinceSent <= s.sinceReceived && !s.hasUnsent // the program was the last to send
		if !isAnswered || s.sinceSent < idleAfter {
			open++
		}
	}
	return open
}

// keepAliveResetter is a firewall chain that makes clients give up their existing connections. Otherwise, a proxy would reuse a keep-alive connection
// forever, and never resolve the service's name again.
//
// The chain resets an existing connection at its next GET request. At that point the previous response is complete, and the program never sees the new
// request. HTTP allows a client to repeat a GET on a new connection, and proxies and browsers do so. Other methods are let through.
//
// To tell existing connections from new ones, time is divided into rounds, and each connection is marked with the round in which it was opened.
type keepAliveResetter struct {
	name  string // of the chain
	shift int    // position of the four bits in the connection mark that hold the round
}

var (
	drainResetter   = keepAliveResetter{"drain", 16}   // active during a drain
	unreadyResetter = keepAliveResetter{"unready", 20} // active while the replica is not ready
)

// resetterBits is the mask of the bits that both resetters use in the connection mark.
const resetterBits = 0xff << 16

// startRound begins a new round, and installs the rules that reset older connections. Connections from the previous round (round-1) are spared, because
// their first request may still be on its way.
func (t keepAliveResetter) startRound(round int) error {
	const stateNew = 1 << 3 // the connection tracking state "new"
	mask := 0xf << t.shift
	markOf := func(round int) int { return (1 + round%15) << t.shift } // cycles through 1 to 15, because 0 means no mark
	previousMark, currentMark := markOf(round), markOf(round+1)

	return nftChain{name: t.name, kind: "filter", hook: unix.NF_INET_LOCAL_IN}.setRules(
		// Mark each new connection.
		slices.Concat(loadConnState, equals(nativeUint32(stateNew)), loadConnMark,
			maskAndXor(^mask, currentMark), setConnMark),
		// Reset a GET from outside on a connection that has neither this round's mark nor the previous round's.
		slices.Concat(loadProtocol, equals([]byte{unix.IPPROTO_TCP}), loadInputDevice, differs(nativeUint32(loopbackIndex)),
			loadConnMark, maskAndXor(mask, 0), differs(nativeUint32(currentMark)), differs(nativeUint32(previousMark)),
			loadFirstBytes, equals([]byte("GET ")), rejectWithReset))
}

// disable removes the rules, so that no more connections are reset.
func (t keepAliveResetter) disable() {
	_ = nftChain{name: t.name, kind: "filter", hook: unix.NF_INET_LOCAL_IN}.setRules() // succeeds if startRound did
}
