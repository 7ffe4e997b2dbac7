//go:build linux

package main

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file ends the connections of a replica that should get no more requests.

// idleAfter is how long a connection must be silent after an answer to count as only kept alive.
const idleAfter = 10 * time.Second

// drain is the command launcher.Drain.
func drain(seconds string) error {
	limit, err := strconv.Atoi(seconds)
	if err != nil {
		return fmt.Errorf("%q is not a number of seconds", seconds)
	}
	note("end the connections that are kept alive", turnAway("drain"))
	defer stopTurningAway("drain")

	for end := time.Now().Add(time.Duration(limit) * time.Second); ; time.Sleep(pause) {
		sockets, err := readSockets(established | listening)
		if err != nil {
			return err
		}
		if open := openRequests(sockets); open == 0 || time.Now().After(end) {
			fmt.Println(open)
			return nil
		}
	}
}

// openRequests counts the connections of clients that wait for an answer, or may still be getting one.
func openRequests(sockets []socket) (open int) {
	serves := map[int]bool{}
	for _, s := range sockets {
		serves[s.port] = serves[s.port] || s.state == listening
	}

	for _, s := range sockets {
		if s.state != established || !serves[s.port] || s.isLoopback {
			continue
		}
		isAnswered := s.sinceSent <= s.sinceHeard && !s.hasUnsent
		if !isAnswered || s.sinceSent < idleAfter {
			open++
		}
	}
	return open
}

// freshMark is the bit in the mark of a connection that began after turnAway.
const freshMark = 1 << 16

// turnAway makes clients give up the connections that they have now. A proxy would use them for ever, and never look the name up again.
//
// It resets each connection at its next GET. The last answer is complete then, and the program never sees the request. HTTP lets a client
// repeat a GET on a new connection, and proxies and browsers do. Other methods pass, and so does all on a new connection.
func turnAway(name string) error {
	const stateNew = 1 << 3
	return chain{name, "filter", unix.NF_INET_LOCAL_IN}.set(
		slices.Concat(connectionState, equals(native(stateNew)), connectionMark, bits(^freshMark, freshMark), markConnection),
		slices.Concat(protocol, equals([]byte{unix.IPPROTO_TCP}), inputDevice, differs(native(loopback)),
			connectionMark, bits(freshMark, 0), equals(native(0)), firstBytes, equals([]byte("GET ")), reset))
}

func stopTurningAway(name string) {
	_ = chain{name, "filter", unix.NF_INET_LOCAL_IN}.set() // if turnAway has worked, so does this
}
