//go:build linux

package lab

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Neighbour is another machine on the network of a server: a network namespace at the other end of a veth pair.
type Neighbour struct {
	Server, Server6   string // the addresses of the server on that network
	Address, Address6 string
	name              string
}

// NewNeighbour connects another machine to this one until the test ends. It needs the isolated network of tools/incus7.
func NewNeighbour(t testing.TB) Neighbour {
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("this test publishes ports on all addresses, so it must run in tools/incus7")
	}
	count := Number(t)
	four, six := fmt.Sprintf("198.19.%d.", count), fmt.Sprintf("fd42:19:%d::", count)
	n := Neighbour{Server: four + "1", Server6: six + "1", Address: four + "2", Address6: six + "2", name: fmt.Sprint("lan", count)}
	t.Cleanup(func() {
		_ = deleteLink(context.Background(), n.name)
		_ = ip(context.Background(), "netns", "delete", n.name)
	})
	for _, command := range []string{
		"netns add NAME", "link add NAME up type veth peer name eth0 netns NAME", "-n NAME link set eth0 up",
		"address add " + n.Server + "/24 dev NAME", "address add " + n.Server6 + "/64 dev NAME nodad",
		"-n NAME address add " + n.Address + "/24 dev eth0", "-n NAME address add " + n.Address6 + "/64 dev eth0 nodad",
	} {
		if err := ip(t.Context(), strings.Fields(strings.ReplaceAll(command, "NAME", n.name))...); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// Dial connects from the neighbour. address must have an IP address, not a name.
func (n Neighbour) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dialIn(ctx, "/run/netns/"+n.name, network, address)
}

// Dial connects from the network namespace of a cluster member.
func (m Member) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dialIn(ctx, m.networkNamespace(), network, address)
}

func dialIn(ctx context.Context, namespace, network, address string) (net.Conn, error) {
	return openIn(namespace, func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
}

// openIn opens a socket in a network namespace.
func openIn[Socket any](namespace string, open func() (Socket, error)) (socket Socket, err error) {
	theirs, err := os.Open(namespace)
	if err != nil {
		return socket, err
	}
	defer theirs.Close()
	runtime.LockOSThread()
	ours, err := os.Open("/proc/thread-self/ns/net")
	if err == nil {
		defer ours.Close()
		err = unix.Setns(int(theirs.Fd()), unix.CLONE_NEWNET)
	}
	if err != nil {
		runtime.UnlockOSThread()
		return socket, err
	}
	socket, err = open()
	if unix.Setns(int(ours.Fd()), unix.CLONE_NEWNET) == nil { // otherwise the thread must end with the goroutine
		runtime.UnlockOSThread()
	}
	return socket, err
}
