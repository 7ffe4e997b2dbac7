//go:build linux

package main

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// raiseLoopback turns on lo, on which the agent reaches Incus. LXC leaves it off in a container without a network card.
func raiseLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(socket) }()

	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK)
	if err := unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request); err != nil {
		return fmt.Errorf("could not turn on the loopback interface: %w", err)
	}
	return nil
}
