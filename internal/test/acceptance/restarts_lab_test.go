//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// scripted returns a stateful App that runs one shell script before its web server, and another when it is asked to stop. In these scripts,
// "poweroff -f" has the effect that a crash has in a container image.
func scripted(name, start, stop string, more ...string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = "generic-stateful"
  image    = "web/1.0.0"
  replicas = 1
  volumes  = { data = { path = "/data", retain = false } }
  health   = { http = { port = 8080 }, interval = "500ms" }
  files = {
    "/etc/lab/service" = { mode = "0755", content = %q }
    "/etc/lab/halt"    = { mode = "0755", content = %q }
  }
  %s
}
`, name, "#!/bin/sh\n"+start+"\nexec /usr/local/bin/webserver\n", "#!/bin/sh\n"+stop+"\nexec poweroff -f\n", strings.Join(more, "\n  "))
}

const shortGate = `rollout = { min_healthy_time = "1s", healthy_deadline = "60s", settle_time = "0s" }`

func (s *stage) instance(name string) incus.Instance {
	s.t.Helper()
	var i incus.Instance
	out, err := s.Incus(s.t.Context(), "query", "/1.0/instances/"+name+"?recursion=1&project="+s.project)
	if err == nil {
		err = json.Unmarshal([]byte(out), &i)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return i
}

// startsAgain waits until an instance runs after a start that is later than the given one, and returns it.
func (s *stage) startsAgain(before incus.Instance) incus.Instance {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		out, _ := s.Incus(s.t.Context(), "query", "/1.0/instances/"+before.Name+"?project="+s.project) // fails while the instance stops
		var now incus.Instance
		if json.Unmarshal([]byte(out), &now) == nil && now.Running() && now.LastUsedAt.After(before.LastUsedAt) {
			return now
		}
	}
	s.t.Fatalf("%s did not start again", before.Name)
	return before
}

func TestLabCrashesAndSlowStops(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	run := s.cli()
	const saves = "echo half >/data/saved; sleep 3; echo whole >/data/saved"
	holds := func(file, want string) {
		t.Helper()
		if err := s.holds("a", file, want); err != nil {
			t.Error(err)
		}
	}
	applies := func(config string) string {
		t.Helper()
		run.write(s.provider() + config)
		out, err := run.w.Apply(t.Context())
		return run.expect(0, out, err)
	}
	applies(scripted("a", "", saves, shortGate))

	t.Log("a killed App is restarted")
	before := s.instance("a")
	if err := syscall.Kill(int(before.State.Pid), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	s.startsAgain(before)

	t.Log("a stop that takes too long is reported")
	if out := applies(scripted("a", "echo 1 >>/data/schema", saves, shortGate, `stop_timeout = "1s"`)); !strings.Contains(out, "Instance killed") {
		t.Errorf("no warning about the forced stop:\n%s", out)
	}
	holds("/data/saved", "half")

	t.Log("a version that migrates and crashes after its promotion is rolled back")
	crashes := "echo 2 >>/data/schema; (sleep 8; poweroff -f) &"
	out := run.fails(s.provider() + scripted("a", crashes, "", `config = { "boot.autorestart" = "true" }`, `stop_timeout = "60s"`,
		`rollout = { min_healthy_time = "1s", healthy_deadline = "60s", settle_time = "60s" }`))
	if !strings.Contains(out, "Rolled back") || strings.Contains(out, "Instance killed") {
		t.Errorf("want a rollback without a forced stop:\n%s", out)
	}
	says(t, out, "became unhealthy after it began to serve", "main process")
	holds("/data/schema", "1\n1") // the old version has started twice
	holds("/data/saved", "whole")
	if got := s.instance("a").Config["boot.autorestart"]; got != "true" {
		t.Errorf("after the rollback, boot.autorestart is %q", got)
	}

	t.Log("an App in a crash loop can be updated and destroyed")
	loop := func() {
		before := s.instance("a")
		s.inside("a", `sed -i '2i (sleep 2; poweroff -f) &' /etc/lab/service`)
		s.incus("restart", "--force", "a")
		s.startsAgain(s.startsAgain(before))
	}
	loop()
	applies(scripted("a", "echo 3 >/data/schema", "", shortGate))
	holds("/data/schema", "3")
	run.settled()
	loop()
	run.destroy()
	if err := s.has(); err != nil {
		t.Error(err)
	}
}

// TestLabRebootFollowsUpstreams uses names that Incus would start and stop in the wrong order.
func TestLabRebootFollowsUpstreams(t *testing.T) {
	l := lab.AttachAlone(t)
	l.ExtraNetwork(t, "lab-reboot", "ipv4.address=198.18.80.1/24", "ipv6.address=none") // the lab's own network has no DNS
	s := newStageOn(t, l, "web/1.0.0")
	run := s.cli()
	const network = `network = "lab-reboot"`
	const reaches = `nc -w 5 "$(nslookup -type=a db.incus | sed -n 's/^Address: //p')" 8080 </dev/null`
	uses := `upstreams = { db = { app = homelabops_app.db.id } }`
	run.apply(s.provider() + scripted("db", "sleep 4", "", shortGate, network) +
		scripted("app", reaches+" || poweroff -f", "sleep 2; "+reaches+" && echo db was up >/data/stop", shortGate, network, uses))
	before := s.instance("app")
	if err := s.Reboot(t.Context()); err != nil {
		t.Fatal(err)
	}
	app, db := s.startsAgain(before), s.instance("db")
	delay, _ := strconv.Atoi(db.Config["boot.autostart.delay"])
	waited := app.LastUsedAt.Sub(db.LastUsedAt)
	t.Logf("app started %s after db, whose delay is %d s", waited, delay)
	if delay < 10 || waited < time.Duration(delay)*time.Second {
		t.Error("app did not wait for db")
	}
	if err := s.holds("app", "/data/stop", "db was up"); err != nil {
		t.Error(err)
	}
	run.settled()
	run.destroy()
}

func TestLabGateChecksTheAddressOfTheEndpoint(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	l.ExtraNetwork(t, "lab-dual", "ipv4.address=198.18.78.1/24", "ipv6.address=fd42:78::1/64")
	s := newStageOn(t, l, "web/1.0.0")
	run := s.cli()
	config := func(start string) string {
		return s.provider() + scripted("a", start, "", `network = "lab-dual"`,
			`endpoint = { listen_address = "198.18.79.1", ports = [{ listen = 80, target = 8080 }] }`,
			`rollout = { min_healthy_time = "1s", healthy_deadline = "25s", settle_time = "0s" }`)
	}
	run.apply(config(""))
	out := run.fails(config(`address=$(ip -6 addr show eth0 | sed -n 's/.*inet6 \(fd42[^/]*\).*/\1/p')
		[ -n "$address" ] || exit # init tries again
		exec /usr/local/bin/webserver -listen "[$address]:8080"`))
	if !words("port 8080 accepts connections at fd42").MatchString(out) || !strings.Contains(out, "Rolled back") {
		t.Errorf("want a rollback that names the address:\n%s", out)
	}
	run.destroy()
}
