package probe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file checks a TCP port by reading the instance's socket tables in /proc, instead of connecting to the port from outside.

// checkPortOpen returns an error unless the port is open on a non-loopback address, for the IP version of one of the target's addresses.
func checkPortOpen(ctx context.Context, server Server, t renderer.Target, port int) error {
	tables, err := server.ReadInstanceFiles(ctx, t.Instance, "/proc/1/net/tcp", "/proc/1/net/tcp6")
	if err != nil {
		return &routeError{err}
	}
	if err := checkNotLoopbackOnly(string(tables), port); err != nil {
		return err
	}

	open := listenAddresses(string(tables), port)
	for _, address := range t.Addresses {
		ip, err := netip.ParseAddr(address)
		servesVersion := func(s netip.Addr) bool { return !s.IsLoopback() && s.Is4() == ip.Is4() }
		if err != nil || slices.ContainsFunc(open, servesVersion) {
			return nil
		}
	}

	// The tables don't show whether a socket on "::" also accepts IPv4, so try to connect.
	if slices.Contains(open, netip.IPv6Unspecified()) && !isRefusedInside(ctx, server, t.Instance, t.Addresses[0], port) {
		return nil
	}
	return fmt.Errorf("the port is only open for the other IP version (configure the software to listen on all addresses): %w", errRefused)
}

// isRefusedInside reports whether a connection from inside the instance is refused. It returns false if the image has no tool to try it with.
func isRefusedInside(ctx context.Context, server Server, instance, address string, port int) bool {
	for _, tool := range [][]string{{"bash", "-c", `LC_ALL=C; exec 3<>"/dev/tcp/$1/$2"`, "bash"}, {"nc", "-w", "1"}, {"busybox", "nc", "-w", "1"}} {
		result, err := run(ctx, server, instance, append(tool, address, strconv.Itoa(port))...)
		if !errors.Is(err, incus.ErrCommandNotFound) {
			return err == nil && strings.Contains(string(result.Stderr), "Connection refused")
		}
	}
	return false
}

// errLoopbackOnly means that only processes in the instance can connect to the port.
var errLoopbackOnly = fmt.Errorf("the port is only open on the loopback address (configure the software to listen on all addresses): %w", errRefused)

// checkNotLoopbackOnly returns an error unless the port is open on an address other than loopback.
func checkNotLoopbackOnly(tables string, port int) error {
	switch open := listenAddresses(tables, port); {
	case len(open) == 0:
		return fmt.Errorf("nothing listens: %w", errRefused)
	case !slices.ContainsFunc(open, func(s netip.Addr) bool { return !s.IsLoopback() }):
		return errLoopbackOnly
	}
	return nil
}

// listenAddresses returns the addresses on which a port is open. tables is the content of /proc/net/tcp and tcp6.
func listenAddresses(tables string, port int) (all []netip.Addr) {
	for _, s := range sockets.Parse([]byte(tables)) {
		if s.State == sockets.Listening && int(s.Local.Port()) == port {
			all = append(all, s.Local.Addr())
		}
	}
	return all
}
