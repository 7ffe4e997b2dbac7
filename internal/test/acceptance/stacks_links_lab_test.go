//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// farApart has a service on m1 and one on m2. On m3, it has only the link for its shared network.
const farApart = `x-service: &service {image: "example/service:1", restart: always, tmpfs: [/cache]}
services:
  web: {<<: *service, deploy: {placement: {constraints: [node.hostname == m1]}}}
  client: {<<: *service, environment: {N: "${N}"}, deploy: {placement: {constraints: [node.hostname == m2]}}}
networks: {default: {name: edge}}
`

func TestOfficialLinksOutlastAnAbsenceAndFitTheWire(t *testing.T) {
	t.Parallel()
	c := newPrivateScene(t)
	c.ShareRegistry(t)
	s := &swarm{cli: &cli{t: t, w: c.w}, incus: func(arguments ...string) (string, error) { return c.Incus(t.Context(), arguments...) }}
	config := func(n int) string { return c.block() + stack("shop", fmt.Sprintf("variables = { N = %d }", n)) }
	s.file("shop/compose.yaml", farApart)
	s.apply(config(1))
	s.settled()
	linkOn := func(node string) string { return s.run("list", "link-"+node+"$", "--format", "csv", "--columns", "n") }
	rejoins := func() {
		t.Helper()
		await(t, "the link of m3 hears the others", func() bool {
			status, err := s.incus("exec", linkOn("m3"), "--", "/sbin/init", "status")
			return err == nil && strings.Contains(status, `"Silent":null`)
		})
	}

	c.do(c.Evacuate(t.Context(), "m3"))
	s.settled()
	s.apply(config(2))
	c.do(c.Restore(t.Context(), "m3"))
	rejoins()
	s.settled()

	c.do(c.Crash("m3"))
	c.waitUntilOffline("m3")
	s.apply(config(3))
	c.endFault("m3")
	rejoins()

	s.run("exec", "shop-web", "--", "sh", "-c", "head -c 20000000 /dev/zero >/tmp/www/big")
	download := func(wire string) {
		t.Helper()
		began := time.Now()
		size := s.run("exec", "shop-client", "--", "sh", "-c", "timeout 60 wget -q -O - web:8080/big | wc -c")
		t.Logf("%s: %s bytes in %.2f s", wire, size, time.Since(began).Seconds())
		if size != "20000000" {
			t.Errorf("%s: the download has stalled", wire)
		}
	}
	onBoth := func(command ...string) {
		t.Helper()
		for _, m := range c.Members()[:2] {
			if out, err := m.Command(t.Context(), command...).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", command, err, out)
			}
		}
	}
	download("an MTU of 1500")

	// A virtual wire passes a batch of packets as one, so this rule catches only the single ones.
	onBoth("nft", "table ip test { chain drops { type filter hook prerouting priority -300; udp dport 51821-51999 ip length 1401-1500 drop; }; }")
	await(t, "the link has noticed", func() bool {
		return strings.Contains(s.run("console", "--show-log", linkOn("m1")), "gets the MTU 1340")
	})
	download("a wire that drops more than 1400 bytes")
	onBoth("nft", "delete table ip test")

	onBoth("ip", "link", "set", "eth0", "mtu", "1280")
	download("an MTU that becomes 1280")
	download("the same again")
	onBoth("ip", "link", "set", "eth0", "mtu", "1500")
	s.destroy()
}
