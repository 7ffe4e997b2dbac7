//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/load"
)

// overlayApp returns an App on the OVN network lab.HostOverlay, with one port of an address.
func overlayApp(name, kind, image string, replicas int, listen string, port, target int, more ...string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = %q
  image    = %q
  replicas = %d
  network  = %q
  rollout  = { min_healthy_time = "2s", healthy_deadline = "5m", settle_time = "2s", drain_timeout = "20s" }
  endpoint = { listen_address = %q, ports = [{ listen = %d, target = %d }] }
  %s
}
`, name, kind, image, replicas, lab.HostOverlay, listen, port, target, strings.Join(more, "\n  "))
}

const slowHealth = `health = { http = { port = 8080 }, interval = "2s", timeout = "20s" }`

// answer returns the body of the response to a request on a new connection.
func answer(ctx context.Context, url string, limit time.Duration) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: limit}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s", response.Status)
	}
	return strings.TrimSpace(string(body)), err
}

// awaitAnswers waits until 20 requests in a row succeed and have the given number of different answers. It returns how many requests
// have failed, and when the last of them was sent.
func awaitAnswers(t *testing.T, url string, different int) (failed int, last time.Time) {
	t.Helper()
	for end := time.Now().Add(3 * time.Minute); ; {
		seen := map[string]bool{}
		var err error
		for n := 0; n < 20 && err == nil; n++ {
			var body string
			sent := time.Now()
			if body, err = answer(t.Context(), url, 900*time.Millisecond); err != nil { // a repeated SYN would hide the failure
				failed, last = failed+1, sent
			}
			seen[body] = true
			time.Sleep(100 * time.Millisecond)
		}
		if err == nil && len(seen) == different {
			return failed, last
		}
		if time.Now().After(end) {
			t.Fatalf("%s has the answers %v (%v), want %d different ones", url, seen, err, different)
		}
	}
}

// TestOnHostLoadBalancer updates an App behind a load balancer under load, and then loses replicas without an apply.
func TestOnHostLoadBalancer(t *testing.T) {
	h := lab.AttachHost(t)
	s := newStageOn(t, h.Lab, "web/1.0.0", "web/1.1.0")
	run, listen := s.cli(), h.OverlayAddress(t, 21).String()
	config := func(image, listen string) string {
		return s.provider() + overlayApp("web", "generic-stateless", image, 2, listen, 80, 8080, slowHealth, "restart = false")
	}
	if text := run.fails(config("web/1.0.0", "203.0.113.7")); !words("is outside the routes of uplink").MatchString(text) {
		t.Errorf("an address outside the routes:\n%s", text)
	}
	run.apply(config("web/1.0.0", listen))
	identity := "http://" + listen + "/identity"
	awaitAnswers(t, identity, 2)

	stream := load.Start(t.Context(), "http://"+listen+"/", 2) // one of the workers keeps its connection open
	run.apply(config("web/1.1.0", listen))
	result := stream.Stop()
	t.Logf("update: %s; %v", result, result.Bodies)
	if result.Failed > 0 || len(result.Bodies) != 2 {
		t.Errorf("during the update: %s; answers %v", result, result.Bodies)
	}
	run.settled()
	awaitAnswers(t, identity, 2)

	pid := strings.TrimSpace(h.Shell(t, fmt.Sprintf("incus list --project %s --format csv --columns p ^web-0-g1", s.project)))
	h.Shell(t, "kill -9 "+pid)
	killed := time.Now()
	failed, last := awaitAnswers(t, identity, 1)
	t.Logf("one replica killed: %d requests failed, the last one %.1f s after the kill", failed, max(0, last.Sub(killed).Seconds()))

	// The load balancer notices the kill before Incus has cleaned up. Until then, Incus refuses a start.
	soon(t, "the killed replica", func() error {
		if status := strings.TrimSpace(s.incus("list", "--format", "csv", "--columns", "s", "^web-0-g1")); status != "STOPPED" {
			return fmt.Errorf("its status is %s, want STOPPED", status)
		}
		return nil
	})
	s.incus("start", "web-0-g1")
	awaitAnswers(t, identity, 2)
	run.settled()

	s.inside("web-1-g1", "ip link set eth0 down") // like the loss of a node: nothing answers, and OVN still has the port
	cut := time.Now()
	failed, last = awaitAnswers(t, identity, 1)
	t.Logf("one replica cut off: %d requests failed, the last one %.1f s after the cut", failed, max(0, last.Sub(cut).Seconds()))
	run.destroy()
	if left := s.incus("network", "load-balancer", "list", lab.HostOverlay, "--format", "csv"); strings.Contains(left, listen+",") {
		t.Errorf("the load balancer remains:\n%s", left)
	}
}

// TestOnHostOverlayNamesAndUpstreams updates an App with data that shares its address with a proxy. The proxy reaches it as an upstream,
// and by its name.
func TestOnHostOverlayNamesAndUpstreams(t *testing.T) {
	h := lab.AttachHost(t)
	s := newStageOn(t, h.Lab, "web/1.0.0", "web/1.1.0", "web/2.0.0-bad", "haproxy/trixie")
	run, listen := s.cli(), "10.83.17.22" // in the uplink's subnet, so it needs no route
	config := func(image string) string {
		return s.provider() +
			overlayApp("wiki", "generic-stateful", image, 1, listen, 81, 8080, slowHealth, `volumes = { data = { path = "/data", retain = false } }`) +
			overlayApp("proxy", "haproxy", "haproxy/trixie", 1, listen, 80, 80, `health = { interval = "2s", timeout = "20s" }`,
				"upstreams = { wiki = { app = homelabops_app.wiki.id } }",
				`params = { frontends = [{ name = "web", port = 80, upstream = "wiki", upstream_port = 8080 }] }`)
	}
	serves := func(when, version string) {
		t.Helper()
		for _, port := range []string{"80", "81"} {
			url := "http://" + listen + ":" + port + "/"
			awaitAnswers(t, url, 1)
			if got, err := answer(t.Context(), url, 20*time.Second); got != version {
				t.Errorf("%s, port %s answers %q (%v), want %s", when, port, got, err, version)
			}
		}
		address := s.addresses("wiki")["wiki"]
		if got := s.inside("wiki", "nslookup -type=a wiki.incus 2>&1; true"); !strings.Contains(got+"\n", " "+address+"\n") {
			t.Errorf("%s, the name does not resolve to %s:\n%s", when, address, got)
		}
		if got := s.inside("wiki", "wget -qO- http://wiki:8080/ http://"+listen+"/ 2>&1; true"); got != version+"\n"+version {
			t.Errorf("%s, the short name and the proxy's endpoint answer %q from inside the network", when, got)
		}
		t.Logf("%s, wiki has the address %s", when, address)
	}
	run.apply(config("web/1.0.0"))
	serves("after the creation", "1.0.0")
	run.apply(config("web/1.1.0"))
	serves("after the update", "1.1.0")
	run.settled()
	run.fails(strings.Replace(config("web/2.0.0-bad"), `healthy_deadline = "5m"`, `healthy_deadline = "30s"`, 1))
	serves("after the rollback", "1.1.0")
	run.destroy()
}
