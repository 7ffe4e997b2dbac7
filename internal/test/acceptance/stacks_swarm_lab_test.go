//go:build lab

package acceptance_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// swarm is the stack of testdata/swarm, on one server or on a cluster.
type swarm struct {
	*cli
	provider string
	incus    func(arguments ...string) (string, error)
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	url      string
}

func (s *swarm) config(tag int, more ...string) string {
	return s.provider + stack("shop", fmt.Sprintf("variables = { TAG = %d, %s }", tag, strings.Join(more, ", ")))
}

func (s *swarm) create() string {
	s.t.Helper()
	file, err := os.ReadFile("testdata/swarm/compose.yaml")
	if err != nil {
		s.t.Fatal(err)
	}
	s.file("shop/compose.yaml", string(file))
	began := time.Now()
	said := s.applies(s.config(1))
	s.t.Logf("created in %.1f s", time.Since(began).Seconds())
	s.settled()
	return said
}

func (s *swarm) run(arguments ...string) string {
	s.t.Helper()
	out, err := s.incus(arguments...)
	if err != nil {
		s.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// resolves returns the number of addresses that the proxy finds for a name.
func (s *swarm) resolves(name string) int {
	s.t.Helper()
	return len(strings.Fields(s.run("exec", "shop-proxy", "--", "sh", "-c", "getent ahostsv4 "+name+" | cut -d ' ' -f 1 | sort -u")))
}

// rolls updates the web replicas twice under load. The second update fails at the second replica. writers have the names of their nodes.
func (s *swarm) rolls(writers ...string) {
	s.t.Helper()
	if web, tasks := s.resolves("web"), s.resolves("tasks.web"); web != 3 || tasks != 3 {
		s.t.Errorf("web has %d addresses, and tasks.web %d", web, tasks)
	}
	requests := load.StartFrom(s.t.Context(), s.dial, s.url+"/release", 2)
	says(s.t, s.applies(s.config(2)), "Rolling update")
	s.rollsBack(s.config(3), failedMigration)
	result := requests.Stop()
	s.t.Logf("a rolling update, and one that fails: %s", result)
	if result.Failed > 0 || len(result.Bodies) != 3 {
		s.t.Errorf("requests: %s", result)
	}
	s.write(s.config(2))
	s.settled()
	for range 9 {
		if release := s.run("exec", "shop-proxy", "--", "curl", "-sS", "http://web:8080/release"); release != "2" {
			s.t.Errorf("after the rollback, a replica has release %q", release)
		}
	}
	for _, writer := range writers { // after a broken connection, the agent would count from 1 again
		rows := s.run("exec", "shop-db", "--", "psql", "-U", "postgres", "-Atc", fmt.Sprintf("select count(*), max(n) from %q", writer))
		s.t.Logf("rows of %s, and their highest number: %s", writer, rows)
		if count, highest, _ := strings.Cut(rows, "|"); count != highest {
			s.t.Errorf("%s has written the rows 1 to %s, but the database has %s", writer, highest, count)
		}
	}
}

// heals lets a replica fall sick, and then crash.
func (s *swarm) heals(replica string) {
	s.t.Helper()
	s.run("exec", replica, "--", "rm", "/tmp/www/release")
	await(s.t, "the name leaves the sick replica out", func() bool { return s.resolves("web") == 2 })
	_, _ = s.incus("exec", replica, "--", "sh", "-c", "kill 1") // the command may die with the container
	await(s.t, "the replica is back", func() bool { return s.resolves("web") == 3 })
	says(s.t, s.run("exec", replica, "--", "/.launcher", "logs"), "launcher: unhealthy", "404")
}

func (s *swarm) destroyAll(project string) {
	s.t.Helper()
	s.destroy()
	if left := s.run("list", "--format", "csv") + s.run("profile", "list", "--format", "csv"); strings.Contains(left, "shop") {
		s.t.Errorf("left: %s", left)
	}
	var networks []incus.Network // other tests may have some on the same server
	if err := json.Unmarshal([]byte(s.run("network", "list", "--format", "json")), &networks); err != nil {
		s.t.Fatal(err)
	}
	for _, n := range networks {
		if n.Config["user.homelab-ops.project"] == project {
			s.t.Errorf("left: %s", n.Name)
		}
	}
}

func TestOfficialSwarmFileOnOneServer(t *testing.T) {
	on := newStage(t)
	s := &swarm{
		cli: on.cli(), provider: on.provider(), dial: new(net.Dialer).DialContext, url: fmt.Sprintf("http://%s:39081", on.Record().Subnet.Gateway()),
		incus: func(arguments ...string) (string, error) { return on.incus(arguments...), nil },
	}
	s.create()
	s.rolls(s.run("exec", "shop-agent", "--", "cat", "/etc/hostname"))
	s.destroyAll(on.project)
}

// TestOfficialSwarmFileOnThreeNodes follows the guide on replicas.
func TestOfficialSwarmFileOnThreeNodes(t *testing.T) {
	t.Parallel()
	c := newPrivateScene(t)
	c.ShareRegistry(t)
	m1, m2 := c.Members()[0], c.Members()[1]
	s := &swarm{
		cli: &cli{t: t, w: c.w}, provider: c.block(), dial: m1.Dial, url: "http://" + m1.IP().String() + ":39081",
		incus: func(arguments ...string) (string, error) { return c.Incus(t.Context(), arguments...) },
	}
	says(t, s.create(), "db on m2", "web on m1, m2, m3", "proxy on m1")
	s.rolls("m1", "m2", "m3")
	s.heals(strings.Fields(s.run("list", "^shop-web", "location=m3", "--format", "csv", "--columns", "n"))[0])

	t.Log("the networks keep apart across nodes")
	db := strings.Fields(s.run("list", "^shop-db$", "--format", "csv", "--columns", "4"))[0]
	for from, to := range map[string]string{"shop-proxy": db + "/5432", "shop-agent-m3": m1.IP().String() + "/8443"} {
		if said := s.run("exec", from, "--", "sh", "-c", "timeout 3 bash -c ': </dev/tcp/"+to+"' 2>/dev/null || echo closed"); said != "closed" {
			t.Errorf("%s reaches %s", from, to)
		}
	}

	t.Log("a firewall drops the port of the tunnel")
	firewall := func(rules string) {
		if out, err := m2.Command(t.Context(), "nft", rules).CombinedOutput(); err != nil {
			t.Fatalf("nft: %v: %s", err, out)
		}
	}
	firewall("table ip test { chain drops { type filter hook prerouting priority -300; udp dport 51821-51999 drop; }; }")
	s.file("blog/compose.yaml", `services: {web: {image: "example/service:1", tmpfs: [/cache], deploy: {replicas: 3}}}`) // on one node, it needs no tunnel
	s.refuses(s.config(2)+stack("blog"), "allow the UDP ports 51821 to 51999")
	firewall("delete table ip test")
	s.write(s.config(2))

	t.Log("a link is killed")
	for link := range strings.FieldsSeq(s.run("list", "link-m3$", "--format", "csv", "--columns", "p")) {
		pid, err := strconv.Atoi(link)
		c.do(errors.Join(err, syscall.Kill(pid, syscall.SIGKILL)))
	}
	for began := time.Now(); time.Since(began) < 5*time.Second || s.resolves("web") != 3; time.Sleep(500 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the replica on m3 has not come back")
		}
	}
	s.settled()

	t.Log("the node of a web replica is killed")
	client := &http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: m1.Dial}}
	c.do(c.Crash("m3"))
	killed, lastFailure := time.Now(), time.Now()
	for good := 0; good < 200; good++ {
		response, err := client.Get(s.url + "/release")
		if err == nil {
			err = response.Body.Close()
		}
		if err != nil || response.StatusCode != http.StatusOK {
			good, lastFailure = 0, time.Now()
		}
		if time.Since(killed) > time.Minute {
			t.Fatalf("requests still fail: %v", err)
		}
	}
	t.Logf("requests have failed for %.1f s", lastFailure.Sub(killed).Seconds())
	c.waitUntilOffline("m3")
	says(t, c.settled("without m3").Text, "node m3, which runs agent, web, is offline")
	c.endFault("m3")

	t.Log("a capture")
	inClear := func() (count int) {
		const marker = "a-text-that-no-wire-may-show"
		frames, err := m2.Capture(func() {
			_, _ = s.incus("exec", "shop-proxy", "--", "sh", "-c", "for n in $(seq 40); do curl -sS http://web:8080/release?"+marker+"; done")
		})
		c.do(err)
		for _, frame := range frames {
			count += bytes.Count(frame, []byte(marker))
		}
		t.Logf("%d frames, %d with plain text", len(frames), count)
		return count
	}
	if inClear() > 0 {
		t.Error("the tunnel has plain text")
	}
	s.apply(s.config(2, `ENCRYPTED = "false"`))
	if inClear() == 0 {
		t.Error("without encryption, the capture has no plain text either")
	}

	s.destroyAll("default")
}
