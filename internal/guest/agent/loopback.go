//go:build linux

package main

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// enableLoopback brings up the interface lo, through which the agent reaches Incus. LXC leaves lo down in a container that has no network device.
func enableLoopback() error {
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
