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

// Neighbour simulates another machine on the LAN of the Incus server, so that tests can connect to published ports from outside. It is a network
// namespace that a veth pair connects to the test machine.
type Neighbour struct {
	Server, Server6   string // the IPv4 and IPv6 addresses of the test machine's end of the link
	Address, Address6 string // the IPv4 and IPv6 addresses of the neighbour
	name              string // names both the network namespace and the test machine's interface
}

// NewNeighbour creates a Neighbour with its own subnet, and deletes it when the test ends. The test must run in the isolated network of
// tools/incus7.
func NewNeighbour(t testing.TB) Neighbour {
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("this test publishes ports on all addresses, so it must run in tools/incus7")
	}

	number := Number(t)
	prefix4, prefix6 := fmt.Sprintf("198.19.%d.", number), fmt.Sprintf("fd42:19:%d::", number)
	n := Neighbour{Server: prefix4 + "1", Server6: prefix6 + "1", Address: prefix4 + "2", Address6: prefix6 + "2", name: fmt.Sprint("lan", number)}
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

// Dial opens a connection from the neighbour. The host in address must be an IP address, not a name.
func (n Neighbour) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dialIn(ctx, "/run/netns/"+n.name, network, address)
}

// Dial connects from the network namespace of a cluster member.
func (m Member) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return dialIn(ctx, m.networkNamespace(), network, address)
}

// dialIn opens a connection from the network namespace at the given path.
func dialIn(ctx context.Context, namespace, network, address string) (net.Conn, error) {
	return openIn(namespace, func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
}

// openIn calls open in the network namespace at the given path. It switches only the current thread, and switches it back afterwards. The socket
// that open returns stays in the namespace in which it was created.
func openIn[Socket any](namespace string, open func() (Socket, error)) (socket Socket, err error) {
	target, err := os.Open(namespace)
	if err != nil {
		return socket, err
	}
	defer target.Close()

	runtime.LockOSThread()
	original, err := os.Open("/proc/thread-self/ns/net")
	if err == nil {
		defer original.Close()
		err = unix.Setns(int(target.Fd()), unix.CLONE_NEWNET)
	}
	if err != nil {
		runtime.UnlockOSThread()
		return socket, err
	}

	socket, err = open()
	// If the thread can't switch back, leave it locked. Go then ends it with the goroutine, instead of reusing it in the wrong namespace.
	if unix.Setns(int(original.Fd()), unix.CLONE_NEWNET) == nil {
		runtime.UnlockOSThread()
	}
	return socket, err
}
