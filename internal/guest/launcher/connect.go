//go:build linux

package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// connect implements the subcommand launcher.Connect, which tests whether a TCP connection to address succeeds within two seconds. It exits with status 0
// or launcher.NoAnswer, and returns an error only if it could not make the attempt.
func connect(address string) error {
	to, _ := netip.ParseAddrPort(address)
	if !to.Addr().Is4() {
		return fmt.Errorf("%q is not an IPv4 address with a port", address)
	}

	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err = errors.Join(err, unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{Sec: 2})); err != nil {
		return err
	}

	for {
		switch err := unix.Connect(fd, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}); {
		case err == nil:
			os.Exit(0)
		case !errors.Is(err, unix.EINTR):
			os.Exit(launcher.NoAnswer)
		}
	}
}
