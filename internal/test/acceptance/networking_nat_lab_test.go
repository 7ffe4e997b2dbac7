//go:build lab

package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func TestOfficialClientsThatKeepTheirPortFollowAnUpdate(t *testing.T) {
	s, other := newStage(t), lab.NewNeighbour(t)
	run := s.cli()
	config := func(tag int) string { // nothing reads from port 99, so the end of its process resets the connections
		return s.provider() + fmt.Sprintf(`resource "homelabops_app" "dns" {
  name     = "dns"
  type     = "generic-stateless"
  image    = "example/dnsmasq:%d"
  replicas = 1
  command  = ["sh", "-c", "nc -ll -p 99 -e sleep 1000 & exec dnsmasq -d -C /dev/null -R -p 39531 --host-record=ntfy.example.net,192.0.2.1"]
  init     = true
  ports    = ["39530-39532:39530-39532/udp"]
  endpoint = { listen_address = %q, ports = [{ listen = 53, target = 39531, protocol = "udp" }, { listen = 80, target = 99 }] }
  health   = { tcp = { port = 39531 } }
  rollout  = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "2s" }
}`, tag, s.listen)
	}

	clients := map[string]*lookups{}
	for address, dial := range map[string]dialer{other.Server + ":39531": other.Dial, s.listen + ":53": new(net.Dialer).DialContext} {
		conn := mustDial(t, dial, "udp", address)
		clients[address] = keepAsking(t, func(number byte) bool { return resolves(conn, number) })
	}
	areServed := func(after string) {
		for address, client := range clients {
			failed, all := client.failures(t, address)
			t.Logf("%s, %s: %d of %d lookups failed", after, address, len(failed), all)
		}
	}
	run.apply(config(1))
	const refusal = "could not clean the NAT"
	theInstance := func() string { return strings.TrimSpace(s.incus("list", "--format", "csv", "--columns", "n")) }
	if log := s.logOf(theInstance()); strings.Contains(log, refusal) {
		t.Fatalf("the log is:\n%s", log)
	}
	areServed("the creation")

	onePort := net.Dialer{LocalAddr: &net.TCPAddr{Port: 39533}, Timeout: 8 * time.Second} // the stale entry would last ten
	first := mustDial(t, onePort.DialContext, "tcp", s.listen+":80")
	again := make(chan error, 1)
	go func() { again <- reconnectAfterReset(t.Context(), first, onePort) }()
	if out := run.applies(config(2)); strings.Contains(out, "UDP clients are cut off") {
		t.Errorf("the apply warns:\n%s", out)
	}
	areServed("the update")
	_ = first.SetDeadline(time.Now()) // it is closed, unless no reset has come
	if err := <-again; err != nil {
		t.Errorf("a new connection from the same port: %v", err)
	}

	t.Log("the server doesn't run a launcher that the container has changed")
	name := theInstance()
	s.inside(name, "cp /.launcher /changed && printf x | dd of=/changed bs=1 seek=15 conv=notrunc && mv /changed /.launcher") // in the padding of its header
	s.incus("restart", name)
	await(t, "the log tells", func() bool { return strings.Contains(s.logOf(name), refusal) })
	run.destroy()
}

func reconnectAfterReset(ctx context.Context, first net.Conn, from net.Dialer) error {
	_, err := first.Write([]byte("unread"))
	if err == nil {
		_, err = first.Read(make([]byte, 1))
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		return fmt.Errorf("the first one was not reset: %w", err)
	}
	_ = first.Close() // it has failed already

	for end := time.Now().Add(from.Timeout); ; time.Sleep(200 * time.Millisecond) {
		second, err := from.DialContext(ctx, "tcp", first.RemoteAddr().String())
		if err == nil {
			return second.Close()
		}
		if time.Now().After(end) { // the old instance refuses connections in its last moment
			return err
		}
	}
}

func TestOfficialBridgeLetsOutOnlyItsOwnAddresses(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	for _, name := range []string{"one", "two"} {
		run.file(name+"/compose.yaml", `services: {web: {image: "example/service:1", cap_add: [NET_ADMIN], tmpfs: [/cache]}}`)
	}
	config := s.provider() + stack("one") + stack("two")
	run.apply(config)
	run.settled()

	target := s.addressOf("two-web")
	borrowed := netip.MustParseAddr(target).Next().String()
	s.inside("one-web", "ip address add "+borrowed+"/32 dev lo")
	arrives := func() bool {
		const count = "grep ^Icmp: /proc/net/snmp | tail -n 1 | cut -d ' ' -f 2"
		before := s.shows("two-web", count)
		s.inside("one-web", "ping -c 2 -W 1 -I "+borrowed+" "+target+"; true")
		return s.shows("two-web", count) != before
	}
	if arrives() {
		t.Error("a packet with an address of the other stack arrives there")
	}

	t.Log("the bridge of an earlier release")
	bridge := strings.TrimSpace(s.incus("config", "device", "get", "one-web", "eth0", "parent"))
	s.onServer("network", "acl", "rule", "remove", bridge, "egress", "action=drop")
	run.settled()
	t.Logf("without the rule, the packet arrives: %t", arrives()) // not if this machine has rp_filter
	run.file("one/compose.yaml", `services: {web: {image: "example/service:2", cap_add: [NET_ADMIN], tmpfs: [/cache]}}`)
	run.apply(config)

	t.Log("the clients of a VPN")
	s.onServer("network", "set", bridge, "ipv4.routes=198.18.251.0/24")
	s.inside("one-web", "ip address add 198.18.251.2/32 dev lo")
	routed := "ping -c 2 -W 2 -I 198.18.251.2 " + s.gateway() + " >/dev/null && echo passes || echo dropped"
	s.prints("one-web", routed, "dropped")
	run.apply(config)
	s.prints("one-web", routed, "passes")
	run.settled()
	run.destroy()
}
