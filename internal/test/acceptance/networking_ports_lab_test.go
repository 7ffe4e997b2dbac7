//go:build lab

package acceptance_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// The tests of ports on Incus 7.0 share the addresses of one server, so each has its own ports.

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// ask sends one request over a new connection. It is a POST if there is a body.
func ask(ctx context.Context, dial dialer, url, body string) (string, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 10 * time.Second}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return strings.TrimSpace(string(text)), err
}

// answers waits until a URL has the expected content. Incus sets up NAT in the background.
func answers(t *testing.T, dial dialer, url, want string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		got, err := ask(t.Context(), dial, url, "")
		if got == want {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s answers %q (%v), want %q", url, got, err, want)
		}
	}
}

func publishing(name, image, ports string, more ...string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = "generic-stateless"
  image    = %q
  replicas = 1
  ports    = [%s]
  health   = { exec = { command = ["wget", "-qO-", "http://127.0.0.1:8080/"] } } # no packet crosses the bridge
  rollout  = { min_healthy_time = "1s", healthy_deadline = "3m", settle_time = "1s", drain_timeout = "2s" }
  %s
}
`, name, image, ports, strings.Join(more, "\n  "))
}

func (c *cli) refuses(config, text string) {
	c.t.Helper()
	if out := c.fails(config); !words(text).MatchString(out) {
		c.t.Errorf("the output does not contain %q:\n%s", text, out)
	}
}

func TestOfficialPortsOfTenAppsFailNoRequest(t *testing.T) {
	s, other := newStage(t, "web/1.0.0", "web/1.1.0"), lab.NewNeighbour(t)
	config := func(image string) string {
		text := s.provider()
		for n := range 10 {
			text += publishing(fmt.Sprint("web", n), image, fmt.Sprintf(`"1800%d:8080"`, n))
		}
		return text
	}
	run := s.cli()
	run.apply(config("web/1.0.0"))
	var loads []*load.Load
	for n := range 10 {
		url := fmt.Sprintf("http://%s:1800%d/", other.Server, n)
		answers(t, other.Dial, url, "1.0.0")
		loads = append(loads, load.StartFrom(t.Context(), other.Dial, url, 1))
	}
	run.apply(config("web/1.1.0"))
	sent, failed := 0, 0
	for n, l := range loads {
		result := l.Stop()
		if sent, failed = sent+result.Sent, failed+result.Failed; result.Failed > 0 || result.Bodies["1.1.0"] == 0 {
			t.Errorf("App %d: %s, %v", n, result, result.Bodies)
		}
	}
	t.Logf("ten Apps on one address: %d requests, %d failed", sent, failed)
	run.settled()
	run.destroy()
}

func TestOfficialPortsOpenOnlyAfterTheGate(t *testing.T) {
	s, other := newStage(t, "notes/1.0.0", "notes/1.1.0"), lab.NewNeighbour(t)
	config := func(image, path, deadline string) string {
		return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "notes" {
  name     = "notes"
  type     = "generic-stateful"
  image    = %q
  replicas = 1
  ports    = ["18100:8080"]
  volumes  = { data = { path = "/var/lib/app", retain = false } }
  health   = { http = { port = 8080, path = %q }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = %q, settle_time = "1s" }
}`, image, path, deadline)
	}
	run, url := s.cli(), "http://"+other.Server+":18100/"
	run.apply(config("notes/1.0.0", "/", "2m"))
	answers(t, other.Dial, url, "1.0.0")
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	acknowledged := make(chan int)
	go func() {
		rows := 0
		for ; writing.Err() == nil; time.Sleep(50 * time.Millisecond) {
			if _, err := ask(t.Context(), other.Dial, url+"rows", "1"); err == nil {
				rows++
			}
		}
		acknowledged <- rows
	}()
	// This version accepts rows, but never passes its check.
	run.rollsBack(config("notes/1.1.0", "/missing", "15s"), "/missing: 404 Not Found")
	answers(t, other.Dial, url, "1.0.0")
	run.apply(config("notes/1.1.0", "/", "2m"))
	answers(t, other.Dial, url, "1.1.0")
	stop()
	rows := <-acknowledged
	text, err := ask(t.Context(), other.Dial, url+"count", "")
	stored, _ := strconv.Atoi(text)
	t.Logf("%d writes acknowledged, %d stored, %d lost", rows, stored, max(rows-stored, 0))
	if err != nil || rows == 0 || stored < rows {
		t.Errorf("acknowledged writes are lost (%v)", err)
	}
	run.settled()
	run.destroy()
}

// TestOfficialPortsOfAllKinds also reboots the server.
func TestOfficialPortsOfAllKinds(t *testing.T) {
	l, other := lab.AttachAlone(t), lab.NewNeighbour(t)
	l.ExtraNetwork(t, "lab-ports", "ipv4.address=198.18.81.1/24", "ipv6.address=fd42:81::1/64")
	s := newStageOn(t, l, "sockets/bookworm")
	const network = `network = "lab-ports"`
	ports := fmt.Sprintf(`"18200:8080", "%s:18201:8080", "[%s]:18202:8080", "127.0.0.1:18203:8080", "18209-18210:8079-8080", "53:8080", "53:53/udp"`,
		other.Server, other.Server6)
	config := func(more string) string {
		return s.provider() + publishing("web", "sockets/bookworm", ports+more, network)
	}
	run := s.cli()
	run.apply(config(""))
	run.settled()
	works := func(when string) {
		t.Log(when)
		four, six := "http://"+other.Server, "http://["+other.Server6+"]"
		for _, url := range []string{four + ":18200", six + ":18200", four + ":18201", six + ":18202", four + ":18210", four + ":53"} {
			answers(t, other.Dial, url, "hello")
		}
		for _, url := range []string{four + ":18200", "http://127.0.0.1:18200", "http://127.0.0.1:18203"} {
			answers(t, nil, url, "hello")
		}
		for _, url := range []string{six + ":18201", four + ":18202", four + ":18203"} {
			if _, err := ask(t.Context(), other.Dial, url, ""); err == nil {
				t.Errorf("%s: %s is open", when, url)
			}
		}
		if answer := s.shows("web-g0", "nslookup -type=a web-g0.incus 2>&1; true"); !strings.Contains(answer, "Address: 198.18.81.") {
			t.Errorf("%s: the bridge's DNS answers %q", when, answer)
		}
	}
	works("after the creation")

	const tells = `,fork 'SYSTEM:read line; echo $SOCAT_PEERADDR' >/dev/null 2>&1 </dev/null &`
	s.inside("web-g0", "setsid socat TCP6-LISTEN:8079,ipv6only=0"+tells+" setsid socat UDP4-RECVFROM:53"+tells+" sleep 2")
	for _, c := range []struct {
		dial                      dialer
		protocol, address, client string
	}{
		{other.Dial, "tcp", other.Server + ":18209", other.Address},
		{other.Dial, "tcp", "[" + other.Server6 + "]:18209", other.Address6},
		{other.Dial, "udp", other.Server + ":53", other.Address},
		{new(net.Dialer).DialContext, "tcp", "127.0.0.1:18209", s.addresses("web-g0")["web-g0"]},
	} {
		if seen := seenAs(t, c.dial, c.protocol, c.address); seen != c.client {
			t.Errorf("a %s client of %s appears as %s, want %s", c.protocol, c.address, seen, c.client)
		}
	}

	process, err := net.Listen("tcp", other.Server+":18222")
	if err != nil {
		t.Fatal(err)
	}
	defer process.Close()
	_, own, _ := net.SplitHostPort(strings.TrimPrefix(l.Address(), "https://"))
	run.refuses(config(`, "18221:8080", "18222:8080"`), "a process of the server already listens on TCP port 18222")
	run.refuses(config(`, "`+own+`:8080"`), "Incus itself listens there")
	run.refuses(config(`, "198.19.250.1:18223:8080"`), "not an address of the server")
	run.refuses(config("")+publishing("second", "sockets/bookworm", `"18222:8080"`, network), "already listens on TCP port 18222")
	newStageOn(t, l).refusesPort("18200:80", `App "web" in project`)
	run.write(config(""))
	run.settled()

	if err := l.Reboot(t.Context()); err != nil {
		t.Fatal(err)
	}
	works("after the reboot")
	s.incus("stop", "web-g0")
	if out, err := exec.CommandContext(t.Context(), "ip", "neighbour", "flush", "dev", "lab-ports").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.incus("start", "web-g0")
	works("after a start on a server that has forgotten the instance's addresses")
	run.settled()
	run.destroy()
}

// seenAs returns the answer of a server that tells its clients their address.
func seenAs(t *testing.T, dial dialer, protocol, address string) string {
	t.Helper()
	conn, err := dial(t.Context(), protocol, address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	_, _ = conn.Write([]byte("who am I\n"))
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return net.ParseIP(strings.Trim(line, "[]\n")).String()
}

func (s *stage) refusesPort(port, text string) {
	s.t.Helper()
	s.cli().refuses(s.provider()+publishing("web", "web/1.0.0", strconv.Quote(port)), text)
}

func freePort(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	return port
}

// TestLabPortsOnIncus6 publishes only on loopback and on the address of a bridge, because that lab shares the addresses of this machine.
func TestLabPortsOnIncus6(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	l.ExtraNetwork(t, "lab-ports6", "ipv4.address=198.18.82.1/24", "ipv6.address=none")
	s := newStageOn(t, l, "web/1.0.0", "web/1.1.0")
	s.refusesPort("198.18.82.1:18300:8080", "does NAT only for an instance with a static address")
	run, local := s.cli(), "127.0.0.1:"+freePort(t)
	for _, version := range []string{"1.0.0", "1.1.0"} {
		run.apply(s.provider() + publishing("web", "web/"+version, strconv.Quote(local+":8080")) + fmt.Sprintf(`
resource "homelabops_instance" "static" {
  name      = "static"
  image     = "web/%s"
  network   = "lab-ports6"
  static_ip = "198.18.82.7"
  ports     = ["198.18.82.1:18300:8080"]
  health    = { http = { port = 8080 }, interval = "500ms" }
  rollout   = { min_healthy_time = "1s", settle_time = "1s", allow_downtime = true, discard = ["/"] }
}`, version))
		answers(t, nil, "http://"+local, version)
		answers(t, nil, "http://198.18.82.1:18300", version)
	}
	run.settled()
	run.destroy()
}

func TestLabClusterPortsAreOnTheNodeOfEachReplica(t *testing.T) {
	t.Parallel()
	s := newScene(t, "web/1.0.0", "web/1.1.0")
	for _, version := range []string{"1.0.0", "1.1.0"} {
		s.write(strings.Replace(publishing("web", "web/"+version, `"127.0.0.1:18400:8080"`), "replicas = 1", `replicas = "per-node"
  nodes = ["m1", "m2", "m3"]`, 1))
		s.apply()
		for _, member := range s.Members() {
			answers(t, member.Dial, "http://127.0.0.1:18400", version)
			if identity, err := ask(t.Context(), member.Dial, "http://127.0.0.1:18400/identity", ""); !strings.Contains(identity, "NODE="+member.Name) {
				t.Errorf("the port of %s routes to %q (%v)", member.Name, identity, err)
			}
		}
	}
	s.settled("after the update")
}
