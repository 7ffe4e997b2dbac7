//go:build linux

package lab

import (
	"io"
	"net"
	"testing"
)

// registryAddress is where tools/incus7 serves the lab's registry, and where its Incus looks for all public ones.
const registryAddress = "127.0.0.1:5000"

// ShareRegistry makes the registry of the lab answer on each member, at its usual address.
func (c *Cluster) ShareRegistry(t testing.TB) {
	t.Helper()
	for _, member := range c.Members() {
		member.ShareRegistry(t)
	}
}

// ShareRegistry is Cluster.ShareRegistry for one member.
func (m Member) ShareRegistry(t testing.TB) {
	t.Helper()
	m.Share(t, registryAddress)
}

// Share makes a TCP address of this machine's loopback interface answer on a member too.
func (m Member) Share(t testing.TB, address string) {
	t.Helper()
	listener, err := openIn(m.networkNamespace(), func() (net.Listener, error) { return new(net.ListenConfig).Listen(t.Context(), "tcp", address) })
	if err != nil {
		t.Fatal(err)
	}
	Relay(t, listener, "tcp", address)
}

// Offer returns an address at which the instances on the cluster's network reach a TCP address of this machine.
func (c *Cluster) Offer(t testing.TB, address string) string {
	t.Helper()
	own := c.record.Subnet.Gateway()
	if c.Network() == ordinaryBridge { // its instances get out through NAT, to the LAN of the members
		own = c.record.Subnet.address(0, 1)
	}
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", own.String()+":0")
	if err != nil {
		t.Fatal(err)
	}
	Relay(t, listener, "tcp", address)
	return listener.Addr().String()
}

// Relay passes each connection of a listener on, until the test ends.
func Relay(t testing.TB, listener net.Listener, network, to string) {
	t.Helper()
	t.Cleanup(func() { _ = listener.Close() })
	pass := func(client net.Conn) {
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
			go pass(client)
		}
	}()
}
