//go:build linux

package main

import (
	"bytes"
	"cmp"
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// This file is launcher.NATCleaner. It runs as root of the server, and reads nothing of the container but its addresses.

const (
	// settlePause lets the packets pass that have still met the former rules.
	settlePause = 50 * time.Millisecond
	// drainPause is shorter than the second after which a client repeats the first packet of a connection.
	drainPause = 500 * time.Millisecond
	// restLimit is the longest wait without a change.
	restLimit = time.Hour
)

type natCleaner struct {
	container int // the descriptor of its first process
	changes   int // a socket that gets each change of nftables

	view       nat.View
	cleanedFor []nat.Rule
	isDraining bool

	chains chainReport
}

// cleanNAT returns when a process has ended. It must not linger, or LXC can't delete its cgroup.
func cleanNAT(process, logFolder string) error {
	runtime.GOMAXPROCS(1)
	_ = os.Remove(os.Args[0]) // a power cut would leave it

	c, err := newNATCleaner(process)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	c.chains.folder = logFolder
	defer c.chains.remove()

	for began := time.Now(); ; {
		err := cmp.Or(c.clean(), c.chains.update())
		isInterrupted := errors.Is(err, unix.EINTR)
		if err != nil && !isInterrupted {
			return err
		}
		debug.FreeOSMemory()

		limit := restLimit
		mayLackAddress := len(c.cleanedFor) == 0 && time.Since(began) < time.Minute // the rule of an endpoint outlasts a restart
		if isInterrupted || c.isDraining || mayLackAddress {
			limit = drainPause
		}
		if hasEnded := c.wait(limit); hasEnded {
			return c.forgetStale()
		}
	}
}

func newNATCleaner(process string) (*natCleaner, error) {
	pid, err := strconv.Atoi(process)
	if err != nil {
		return nil, err
	}
	container, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, err
	}

	changes, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	err = unix.Bind(changes, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)})
	return &natCleaner{container: container, changes: changes}, err
}

// wait returns when the container has ended, when a rule for a port or a bridge has changed, or after a limit.
func (c *natCleaner) wait(limit time.Duration) (hasEnded bool) {
	for end := time.Now().Add(limit); ; {
		events := []unix.PollFd{{Fd: int32(c.container), Events: unix.POLLIN}, {Fd: int32(c.changes), Events: unix.POLLIN}}
		_, _ = unix.Poll(events, int(limit.Milliseconds())) // a signal only costs another round
		if events[0].Revents != 0 {
			return true
		}

		time.Sleep(settlePause)
		if c.readChanges() || limit != restLimit || time.Now().After(end) {
			return false
		}
	}
}

// readChanges empties the socket, and reports whether any change may be about a port or a bridge.
func (c *natCleaner) readChanges() (matter bool) {
	buffer := make([]byte, 8<<10)
	for {
		size, err := unix.Read(c.changes, buffer)
		switch {
		case errors.Is(err, unix.ENOBUFS): // some were lost
			matter = true
		case err != nil:
			return matter
		case bytes.Contains(buffer[:size], []byte(launcher.PortChain)), bytes.Contains(buffer[:size], []byte(launcher.BridgeChain)):
			matter = true
		}
	}
}

func (c *natCleaner) clean() error {
	rules, err := readPortRules()
	if err != nil {
		return err
	}
	if own := addressesIn(c.container); len(own) > 0 {
		c.view.Instance = own
	}
	c.view = c.view.With(rules)

	if slices.Equal(c.view.Rules(), c.cleanedFor) && !c.isDraining {
		return nil
	}
	return c.forgetStale()
}

func (c *natCleaner) forgetStale() error {
	c.view.Server = globalAddresses()
	var stale []trackedFlow
	isDraining := false
	err := eachFlow(func(f trackedFlow) {
		switch c.view.Classify(f.Flow) {
		case nat.Forget:
			stale = append(stale, f)
		case nat.Draining:
			isDraining = true
		case nat.Keep:
		}
	})
	if err != nil {
		return err
	}

	c.cleanedFor = c.view.Rules()
	c.isDraining = isDraining
	return forget(stale)
}

// addressesIn returns the addresses in the network of a process; none if that has ended.
func addressesIn(process int) []netip.Addr {
	found := make(chan []netip.Addr, 1)
	go func() {
		defer close(found)
		runtime.LockOSThread() // the thread ends with the goroutine
		if unix.Setns(process, unix.CLONE_NEWNET) == nil {
			found <- globalAddresses()
		}
	}()
	return <-found
}

func globalAddresses() (all []netip.Addr) {
	addresses, _ := net.InterfaceAddrs()
	for _, address := range addresses {
		if prefix, _ := netip.ParsePrefix(address.String()); prefix.Addr().IsGlobalUnicast() {
			all = append(all, prefix.Addr())
		}
	}
	return all
}
