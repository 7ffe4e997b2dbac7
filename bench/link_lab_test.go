//go:build lab

package bench

import (
	"bufio"
	"crypto/ecdh"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const twoNodes = `services:
  near: {image: "example/service:1", tmpfs: [/cache], deploy: {placement: {constraints: [node.hostname == m1]}}}
  far: {image: "example/service:1", tmpfs: [/cache], deploy: {placement: {constraints: [node.hostname == m2]}}}
`

const twoApps = `
resource "homelabops_network" "site" { name = "site" }

resource "homelabops_app" "pair" {
  name     = "pair"
  type     = "generic-stateless"
  image    = "example/service:1"
  replicas = "per-node"
  nodes    = ["m1", "m2"]
  network  = homelabops_network.site.name
}
`

// tunnelEnd is wireguard-go, directly in the network of a member.
type tunnelEnd struct {
	lab.Member
	address netip.Addr
	key     *ecdh.PrivateKey
}

func (r *rig) tunnelEndOn(m lab.Member, address string) tunnelEnd {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	r.must(err)
	return tunnelEnd{m, netip.MustParseAddr(address), key}
}

// startTunnel runs the program of wireguard-go, in the version that the links have.
func (r *rig) startTunnel(program string, own, peer tunnelEnd) {
	device := "bench-" + own.Name
	daemon := own.Command(r.b.Context(), program, "--foreground", device)
	daemon.Env = []string{}                                                        // a link has no setting of Go's runtime either
	daemon.Cancel = func() error { return daemon.Process.Signal(syscall.SIGTERM) } // it then deletes its socket
	r.must(daemon.Start())
	r.b.Cleanup(func() { _ = daemon.Wait() })

	socket := "/var/run/wireguard/" + device + ".sock"
	control, err := net.Dial("unix", socket)
	for began := time.Now(); err != nil && time.Since(began) < 10*time.Second; time.Sleep(50 * time.Millisecond) {
		control, err = net.Dial("unix", socket)
	}
	r.must(err)
	_, err = fmt.Fprintf(control, "set=1\nprivate_key=%x\nlisten_port=51820\npublic_key=%x\nendpoint=%s:51820\nallowed_ip=%s/32\n\n",
		own.key.Bytes(), peer.key.PublicKey().Bytes(), peer.IP(), peer.address)
	r.must(err)
	if answer, err := bufio.NewReader(control).ReadString('\n'); answer != "errno=0\n" {
		r.b.Fatalf("wireguard-go answers %q: %v", answer, err)
	}
	r.must(control.Close())
	r.must(own.Command(r.b.Context(), "ip", "address", "add", own.address.String()+"/24", "dev", device).Run())
	r.must(own.Command(r.b.Context(), "ip", "link", "set", device, "up").Run())
}

// BenchmarkLink sends data between services on two nodes, and between the replicas of an App.
func BenchmarkLink(b *testing.B) {
	c := lab.PrivateCluster(b)
	c.ShareRegistry(b)
	r := newRigOn(b, c.Socket("m1"), "default")
	r.must(r.Write("compose.yaml", twoNodes))
	r.must(r.Write("main.tf", "resource \"homelabops_stack\" \"shop\" {\n  name = \"shop\"\n  files = [\"compose.yaml\"]\n}\n"+twoApps))
	r.run(r.Apply)
	column := func(instance, letter string) string {
		out, err := c.Incus(b.Context(), "list", instance+"$", "--format", "csv", "--columns", letter)
		r.must(err)
		return strings.Fields(out)[0]
	}
	memoryOf := func(link, what string, goal float64) {
		kilobytes := field("/proc/"+column(link, "p")+"/status", "VmRSS:", 0)
		record("memory of "+what, " MB", goal, float64(kilobytes)*1024/1e6).section = links
	}
	memory := func(when string, goal float64) { memoryOf("hl-shop-.*-link-m2", "a stack's link "+when, goal) }
	time.Sleep(3 * time.Minute) // the garbage of a link reaches its usual level
	memory("at rest", 30)
	memoryOf("site-link-m2", "the link of a `homelabops_network` at rest", 25)

	program := filepath.Join(b.TempDir(), "wireguard-go")
	r.must(exec.CommandContext(b.Context(), "go", "build", "-o", program, "golang.zx2c4.com/wireguard").Run())
	near, far := r.tunnelEndOn(c.Members()[0], "192.0.2.1"), r.tunnelEndOn(c.Members()[1], "192.0.2.2")
	r.startTunnel(program, near, far)
	r.startTunnel(program, far, near)
	transfer := func(from, to string, address netip.Addr) time.Duration {
		took, err := lab.Transfer(b.Context(), from, to, address, 1000)
		r.must(err)
		return took
	}
	namespace := func(instance string) string { return "/proc/" + column(instance, "p") + "/ns/net" }
	between := func(from, to string) time.Duration {
		return transfer(namespace(from), namespace(to), netip.MustParseAddr(column(to, "4")))
	}
	for pair := range pairs {
		var ofApp, linked, bare time.Duration
		inTurn(pair,
			func() { linked = between("shop-near", "shop-far") },
			func() { bare = transfer(near.NetworkNamespace(), far.NetworkNamespace(), far.address) })
		compare("send 1 GB between services on two nodes, compared with plain WireGuard", 1.11, linked, bare).section = links

		inTurn(pair, func() { ofApp = between("pair-m1-g0", "pair-m2-g0") }, func() { linked = between("shop-near", "shop-far") })
		compare("send 1 GB between Apps on two nodes, compared with services of a stack", 1.11, ofApp, linked).section = links
	}
	memory("right after it has carried several GB", 0)
	time.Sleep(65 * time.Second)
	memory("a minute after it has carried several GB", 30)
}
