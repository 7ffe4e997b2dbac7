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

// Parent returns the server's interface on the neighbour's network.
func (n Neighbour) Parent() string { return n.name }

// Host returns the address with a last byte on the neighbour's network.
func (n Neighbour) Host(last int) string { return fmt.Sprint(strings.TrimSuffix(n.Server, "1"), last) }

func (n Neighbour) mustIP(t testing.TB, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if err := ip(t.Context(), strings.Fields(strings.ReplaceAll(command, "NAME", n.name))...); err != nil {
			t.Fatal(err)
		}
	}
}

// Bridge puts the server's interface into a bridge, and returns the name of that.
func (n Neighbour) Bridge(t testing.TB) string {
	t.Helper()
	t.Cleanup(func() { _ = deleteLink(context.Background(), n.name+"br") })
	n.mustIP(t, "link add NAMEbr up type bridge", "address flush dev NAME", "link set NAME master NAMEbr", "address add "+n.Server+"/24 dev NAMEbr")
	return n.name + "br"
}

// MoveServer gives the server's interface to the network namespace of a process, in which the neighbour is then the router.
func (n Neighbour) MoveServer(t testing.TB, pid int) {
	t.Helper()
	t.Cleanup(func() { _ = ip(context.Background(), "netns", "delete", n.name+"server") })
	n.mustIP(t, fmt.Sprint("netns attach NAMEserver ", pid), "link set NAME netns NAMEserver", "-n NAMEserver link set NAME up",
		"-n NAMEserver address add "+n.Server+"/24 dev NAME", "-n NAMEserver route add default via "+n.Address)
}

// ServeDHCP makes the neighbour a router that leases the addresses from 100 to 199.
func (n Neighbour) ServeDHCP(t testing.TB) {
	t.Helper()
	server := exec.Command("ip", "netns", "exec", n.name, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-ping",
		"--dhcp-leasefile="+filepath.Join(t.TempDir(), "leases"), "--dhcp-range="+n.Host(100)+","+n.Host(199))
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
}

// ListenUDP opens a port of the neighbour until the test ends. It joins the group of a multicast address.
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
