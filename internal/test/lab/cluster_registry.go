//go:build linux

package lab

import (
	"io"
	"net"
	"testing"
)

// This file relays TCP connections from a cluster to servers on the test machine. Each member has its own network namespace, so neither the
// members nor their instances can reach the test machine's loopback interface directly.

// registryAddress is the address of the lab's container registry inside tools/incus7, whose Incus uses it in place of all public registries.
const registryAddress = "127.0.0.1:5000"

// ShareRegistry makes the lab's registry reachable at registryAddress on every member, until the test ends.
func (c *Cluster) ShareRegistry(t testing.TB) {
	t.Helper()
	for _, member := range c.Members() {
		member.ShareRegistry(t)
	}
}

// ShareRegistry makes the lab's registry reachable at registryAddress on this member, until the test ends.
func (m Member) ShareRegistry(t testing.TB) {
	t.Helper()
	m.Share(t, registryAddress)
}

// Share makes a TCP server on the test machine's loopback interface reachable at the same address on the member, until the test ends.
func (m Member) Share(t testing.TB, address string) {
	t.Helper()
	listener, err := openIn(m.networkNamespace(), func() (net.Listener, error) { return new(net.ListenConfig).Listen(t.Context(), "tcp", address) })
	if err != nil {
		t.Fatal(err)
	}
	Relay(t, listener, "tcp", address)
}

// Offer makes the TCP server at address on the test machine reachable for the cluster's instances, until the test ends. It returns the address
// that the instances must connect to.
func (c *Cluster) Offer(t testing.TB, address string) string {
	t.Helper()
	hostIP := c.record.Subnet.Gateway()
	if c.Network() == ordinaryBridge { // instances on this bridge reach the test machine through NAT, on the members' LAN
		hostIP = c.record.Subnet.address(0, 1)
	}
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", hostIP.String()+":0")
	if err != nil {
		t.Fatal(err)
	}
	Relay(t, listener, "tcp", address)
	return listener.Addr().String()
}

// Relay forwards every connection that listener accepts to the address to, until the test ends.
func Relay(t testing.TB, listener net.Listener, network, to string) {
	t.Helper()
	t.Cleanup(func() { _ = listener.Close() })
	forward := func(client net.Conn) {
		defer func() { _ = client.Close() }()
		server, err := new(net.Dialer).DialContext(t.Context(), network, to)
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(server, client)
			_ = server.Close()
		}()
		_, _ = io.Copy(client, server)
	}

	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go forward(client)
		}
	}()
}
