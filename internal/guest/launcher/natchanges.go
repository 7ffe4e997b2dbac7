//go:build linux

package main

import (
	"bytes"
	"errors"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file decides which changes of nftables make a NAT cleaner work. Each cleaner on the server is notified of every change, and a large home has a
// hundred of them, so a cleaner must ignore as much as it can.

// wakeCause is the reason why a wait has ended. A greater value includes the work for a smaller one.
type wakeCause int

const (
	nothingRelevant wakeCause = iota
	chainsChanged
	portsMayHaveChanged
	containerExited
)

// wait blocks until the container exits, a relevant rule or chain changes, or the timeout expires.
func (c *natCleaner) wait(timeout time.Duration) wakeCause {
	for end := time.Now().Add(timeout); ; {
		events := []unix.PollFd{{Fd: int32(c.containerPidfd), Events: unix.POLLIN}, {Fd: int32(c.changeSocket), Events: unix.POLLIN}}
		_, _ = unix.Poll(events, int(timeout.Milliseconds())) // an interruption by a signal only causes another iteration
		if events[0].Revents != 0 {
			return containerExited
		}

		time.Sleep(settleDelay)
		switch cause := c.readChanges(); {
		case timeout != idleInterval || time.Now().After(end): // only the long idle wait continues after an irrelevant change
			return portsMayHaveChanged
		case cause != nothingRelevant:
			return cause
		}
	}
}

// readChanges consumes all pending notifications, and returns what they concern.
func (c *natCleaner) readChanges() (cause wakeCause) {
	var buffer [16 << 10]byte
	for {
		size, err := unix.Read(c.changeSocket, buffer[:])
		if errors.Is(err, unix.ENOBUFS) { // notifications were lost
			cause = portsMayHaveChanged
			continue
		}
		if err != nil {
			return cause
		}

		messages, err := syscall.ParseNetlinkMessage(buffer[:size])
		if err != nil { // it was too long for the buffer
			cause = portsMayHaveChanged
		}
		for _, message := range messages {
			cause = max(cause, c.causeOf(message))
		}
	}
}

// causeOf returns what one notification concerns.
func (c *natCleaner) causeOf(message syscall.NetlinkMessage) wakeCause {
	isForPort := bytes.Contains(message.Data, []byte(launcher.PortChain))
	switch kind := message.Header.Type & 0xff; {
	case isForPort && c.view.HasHadPorts():
		return portsMayHaveChanged
	case isForPort && kind == unix.NFT_MSG_NEWRULE && c.isNamedIn(message.Data): // the container gets its first port
		return portsMayHaveChanged
	case kind != unix.NFT_MSG_NEWCHAIN && kind != unix.NFT_MSG_DELCHAIN:
		return nothingRelevant
	case isForPort, bytes.Contains(message.Data, []byte(launcher.BridgeChain)):
		return chainsChanged
	}
	return nothingRelevant
}

// isNamedIn reports whether the bytes of a rule contain an address of the container.
func (c *natCleaner) isNamedIn(rule []byte) bool {
	c.readAddresses()
	return slices.ContainsFunc(c.view.InstanceAddrs, func(address netip.Addr) bool { return bytes.Contains(rule, address.AsSlice()) })
}
