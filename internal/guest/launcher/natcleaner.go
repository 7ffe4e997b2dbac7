//go:build linux

package main

import (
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

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// The NAT cleaner (see launcher.NATCleaner) is a copy of the launcher that runs on the Incus server, next to each container that publishes ports. When the
// NAT rules for those ports change, it deletes the connection tracking entries that would keep sending clients to the old destination. Package nat decides
// which entries are stale.
//
// The cleaner runs as the server's root user, and reads nothing from the container except its IP addresses.

const (
	// settleDelay is the wait after a rule change, so that packets that were handled by the old rules have passed before the cleanup.
	settleDelay = 50 * time.Millisecond
	// busyInterval is the time between cleanups while more work is expected, as when connections are draining. It is shorter than the one second after
	// which a client retransmits its SYN.
	busyInterval = 500 * time.Millisecond
	// idleInterval is the longest wait if nothing changes.
	idleInterval = time.Hour
	// changeBufferSize has room for the notifications of a large write to an ACL. After losing any, the cleaner has to read all rules.
	changeBufferSize = 1 << 20
)

// natCleaner is the state of the NAT cleaner for one container.
type natCleaner struct {
	containerPidfd int // pidfd of the container's process 1
	changeSocket   int // netlink socket that is notified of every change to nftables

	view           nat.View   // the addresses and rules by which flows are classified
	rulesAtCleanup []nat.Rule // the rules at the time of the last cleanup
	isDraining     bool       // the last cleanup left connections open that still use an old rule

	chains chainReport // the list of Incus's chains, from which a plan detects a flushed firewall
}

// cleanNAT runs the NAT cleaner until the container exits. process is the ID of the container's process 1. The cleaner must exit promptly after the
// container, or LXC can't delete the container's cgroup.
func cleanNAT(process, logFolder string) error {
	runtime.GOMAXPROCS(1)
	_ = os.Remove(os.Args[0]) // delete this temporary copy now, so that a power cut doesn't leave it behind

	c, err := newNATCleaner(process)
	if errors.Is(err, unix.ESRCH) { // the container has already exited
		return nil
	}
	if err != nil {
		return err
	}
	c.chains.folder = logFolder
	defer c.chains.remove()

	for began, cause := time.Now(), portsMayHaveChanged; cause != containerExited; {
		var err error
		if cause == portsMayHaveChanged { // reading the ports means reading all rules of the server
			err = c.clean()
		}
		err = cmp.Or(err, c.chains.update())
		isInterrupted := errors.Is(err, unix.EINTR) // a list changed in the kernel while it was read
		if err != nil && !isInterrupted {
			return err
		}
		debug.FreeOSMemory()

		timeout := idleInterval
		// A rule can survive a restart of the container, so no rule change may follow when the container gets its address from DHCP.
		awaitsAddress := !slices.ContainsFunc(c.view.InstanceAddrs, netip.Addr.Is4) && time.Since(began) < time.Minute
		if isInterrupted || c.isDraining || awaitsAddress {
			timeout = busyInterval
		}
		cause = c.wait(timeout)
	}
	return c.deleteStaleFlows()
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
	_ = unix.SetsockoptInt(changes, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, changeBufferSize) // without it, the cleaner only has more work
	err = unix.Bind(changes, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)})
	return &natCleaner{containerPidfd: container, changeSocket: changes}, err
}

// clean reads the current rules, and deletes stale flows if the rules for the container's ports have changed or connections are still draining.
func (c *natCleaner) clean() error {
	rules, err := readPortRules()
	if err != nil {
		return err
	}
	c.readAddresses()
	c.view = c.view.WithRules(rules)

	if slices.Equal(c.view.Rules(), c.rulesAtCleanup) && !c.isDraining {
		return nil
	}
	return c.deleteStaleFlows()
}

// readAddresses updates the container's addresses, unless it has none or has exited.
func (c *natCleaner) readAddresses() {
	if own := addressesIn(c.containerPidfd); len(own) > 0 {
		c.view.InstanceAddrs = own
	}
}

// deleteStaleFlows deletes the connection tracking entries that contradict the current rules.
func (c *natCleaner) deleteStaleFlows() error {
	if !c.view.HasHadPorts() { // reading the flows of a busy server would delay the container's stop
		return nil
	}

	c.view.ServerAddrs = globalAddresses()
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

	c.rulesAtCleanup = c.view.Rules()
	c.isDraining = isDraining
	return deleteFlows(stale)
}

// addressesIn returns the global addresses in the network namespace of the process with the given pidfd, or nil if that process has exited.
func addressesIn(pidfd int) []netip.Addr {
	found := make(chan []netip.Addr, 1)
	go func() {
		defer close(found)
		runtime.LockOSThread() // never unlocked, so the thread is discarded after it has changed its namespace
		if unix.Setns(pidfd, unix.CLONE_NEWNET) == nil {
			found <- globalAddresses()
		}
	}()
	return <-found
}

// globalAddresses returns the global unicast addresses in the calling thread's network namespace.
func globalAddresses() (all []netip.Addr) {
	addresses, _ := net.InterfaceAddrs()
	for _, address := range addresses {
		if prefix, _ := netip.ParsePrefix(address.String()); prefix.Addr().IsGlobalUnicast() {
			all = append(all, prefix.Addr())
		}
	}
	return all
}
