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

// This file ends the connections of a replica that should get no more requests.

// idleAfter is how long a connection must be silent after an answer to count as only kept alive.
const idleAfter = 10 * time.Second

// drain is the command launcher.Drain.
func drain(seconds string) error {
	limit, err := strconv.Atoi(seconds)
	if err != nil {
		return fmt.Errorf("%q is not a number of seconds", seconds)
	}
	note("end the connections that are kept alive", draining.turn(os.Getpid())) // an earlier drain was another process
	defer draining.open()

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
		if s.state != established || !serves[s.port] || s.address.IsLoopback() {
			continue
		}
		isAnswered := s.sinceSent <= s.sinceHeard && !s.hasUnsent
		if !isAnswered || s.sinceSent < idleAfter {
			open++
		}
	}
	return open
}

// A turnstile makes clients give up the connections that they have now. A proxy would use them for ever, and never look the name up again.
//
// It resets each connection at its next GET. The last answer is complete then, and the program never sees the request. HTTP lets a client
// repeat a GET on a new connection, and proxies and browsers do. Other methods pass, and so does all on a new connection.
type turnstile struct {
	name  string
	shift int // of the four bits in the mark of a connection, which have the round in which that began
}

var (
	draining = turnstile{"drain", 16}
	unready  = turnstile{"unready", 20}
)

// roundBits masks the bits of all turnstiles.
const roundBits = 0xff << 16

// turn begins a round. It spares the connections of the round before, whose first request may be on its way.
func (t turnstile) turn(round int) error {
	const stateNew = 1 << 3
	field := 0xf << t.shift
	markOf := func(round int) int { return (1 + round%15) << t.shift }

	return chain{t.name, "filter", unix.NF_INET_LOCAL_IN}.set(
		slices.Concat(connectionState, equals(native(stateNew)), connectionMark, bits(^field, markOf(round+1)), markConnection),
		slices.Concat(protocol, equals([]byte{unix.IPPROTO_TCP}), inputDevice, differs(native(loopback)),
			connectionMark, bits(field, 0), differs(native(markOf(round+1))), differs(native(markOf(round))),
			firstBytes, equals([]byte("GET ")), reset))
}

func (t turnstile) open() {
	_ = chain{t.name, "filter", unix.NF_INET_LOCAL_IN}.set() // if turn has worked, so does this
}
