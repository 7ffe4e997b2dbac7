//go:build linux

package lab

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// This file turns the link to a Neighbour, a simulated second machine, into a home LAN with a bridge, a router, DHCP or multicast. "The server"
// is the test machine's end of that link.

// Parent returns the name of the server's interface on the neighbour's network.
func (n Neighbour) Parent() string { return n.name }

// Host returns the IPv4 address on the neighbour's network that ends in the given byte.
func (n Neighbour) Host(last int) string { return fmt.Sprint(strings.TrimSuffix(n.Server, "1"), last) }

// runIPCommands runs `ip` once for each command, with NAME replaced by the neighbour's name. It fails the test on an error.
func (n Neighbour) runIPCommands(t testing.TB, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if err := ip(t.Context(), strings.Fields(strings.ReplaceAll(command, "NAME", n.name))...); err != nil {
			t.Fatal(err)
		}
	}
}

// Bridge attaches the server's interface to a new bridge, moves the server's IPv4 address there, and returns the bridge's name.
func (n Neighbour) Bridge(t testing.TB) string {
	t.Helper()
	t.Cleanup(func() { _ = deleteLink(context.Background(), n.name+"br") })
	n.runIPCommands(t, "link add NAMEbr up type bridge", "address flush dev NAME", "link set NAME master NAMEbr", "address add "+n.Server+"/24 dev NAMEbr")
	return n.name + "br"
}

// MoveServer moves the server's interface into the network namespace of the process pid, and makes the neighbour the default gateway of that
// namespace.
func (n Neighbour) MoveServer(t testing.TB, pid int) {
	t.Helper()
	t.Cleanup(func() { _ = ip(context.Background(), "netns", "delete", n.name+"server") })
	n.runIPCommands(t, fmt.Sprint("netns attach NAMEserver ", pid), "link set NAME netns NAMEserver", "-n NAMEserver link set NAME up",
		"-n NAMEserver address add "+n.Server+"/24 dev NAME", "-n NAMEserver route add default via "+n.Address)
}

// ServeDHCP runs a DHCP server on the neighbour until the test ends, as on a home router. It leases the addresses that end in 100 to 199.
func (n Neighbour) ServeDHCP(t testing.TB) {
	t.Helper()
	server := exec.Command("ip", "netns", "exec", n.name, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-ping",
		"--dhcp-leasefile="+filepath.Join(t.TempDir(), "leases"), "--dhcp-range="+n.Host(100)+","+n.Host(199))
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
}

// ListenUDP opens a UDP socket on the neighbour until the test ends. If address is a multicast address, the socket joins that group.
func (n Neighbour) ListenUDP(t testing.TB, address *net.UDPAddr) *net.UDPConn {
	t.Helper()
	conn, err := openIn("/run/netns/"+n.name, func() (*net.UDPConn, error) {
		if !address.IP.IsMulticast() {
			return net.ListenUDP("udp4", address)
		}
		link, err := net.InterfaceByName("eth0")
		if err != nil {
			return nil, err
		}
		return net.ListenMulticastUDP("udp4", link, address)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
