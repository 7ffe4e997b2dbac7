//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// selfChecking has a service for each kind of image, and for each kind of bad check. The file /data/sick or /config/sick makes a check bad.
const selfChecking = `x-check: &check {interval: 1s, timeout: 2s, retries: 2}
x-service: &service {image: "example/service:1", restart: always, tmpfs: [/data, /tmp, /cache]}
services:
  bare: {image: "traefik/whoami:v1.10.3", restart: always, ports: ["39831:8080"]}
  s6:
    image: linuxserver/heimdall:2.7.4
    restart: always
    volumes: [config:/config]
    labels: {autoheal: "true"}
    healthcheck: {<<: *check, test: "! rm /config/stuck 2>/dev/null || touch /dev/shm/stuck; test ! -e /dev/shm/stuck"}
  hangs: {<<: *service, read_only: true, healthcheck: {<<: *check, test: "test ! -e /data/sick || sleep 1000"}}
  forks: {<<: *service, healthcheck: {<<: *check, test: "sleep 1000 & sleep 1000 & true"}}
  floods: {<<: *service, healthcheck: {<<: *check, test: "test ! -e /data/sick || yes"}}
  migrates:
    <<: *service
    labels: {autoheal: "true"}
    healthcheck: {<<: *check, test: "test ! -e /migrating"}
  frozen: {<<: *service, labels: {autoheal: "true"}, healthcheck: {<<: *check, retries: 1, test: "sleep 1"}}
  relapses: {<<: *service, labels: {autoheal: "true"}, healthcheck: {<<: *check, test: "test ! -e /outage"}}
  slow: {<<: *service, healthcheck: {interval: 1s, test: "mkdir /data/runs || touch /data/twice; sleep 2; rmdir /data/runs"}}
  rare: {<<: *service, healthcheck: {interval: 5m, start_period: 5m, start_interval: 20s, test: "date +%s >>/data/checks"}}
  cookie:
    <<: *service
    entrypoint: [sh, -c, "sleep 7; mkdir /data/cookie && exec service"]
    healthcheck: {interval: 30s, test: "mkdir -p /data/cookie; pidof httpd || touch /early"}
volumes: {config: }
`

const selfCheckingApp = `
resource "homelabops_app" "site" {
  name         = "site"
  type         = "nginx"
  image        = "nginx:1.28.0"
  replicas     = 1
  on_unhealthy = "restart"
  health       = { exec = { command = ["test", "!", "-e", "/dev/shm/sick"] }, interval = "1s" }
}

resource "homelabops_app" "db" {
  name               = "db"
  type               = "postgres"
  image              = "postgres:17.6"
  replicas           = 1
  volumes            = { data = { path = "/var/lib/postgresql/data" } }
  secrets_wo         = { superuser = "secret" }
  secrets_wo_version = 1
  on_unhealthy       = "restart"
  health             = { interval = "1s" }
}
`

// stateOf returns the state of an instance, as Incus lists it.
func (s *stage) stateOf(instance string) string {
	s.t.Helper()
	return strings.TrimSpace(s.incus("list", "^"+instance+"$", "--format", "csv", "--columns", "s"))
}

// startOf returns the latest start of an instance. It leaves out the state, which Incus can't read during a restart.
func (s *stage) startOf(instance string) time.Time {
	s.t.Helper()
	var raw incus.Instance
	if err := json.Unmarshal([]byte(s.onServer("query", "/1.0/instances/"+instance+"?project="+s.project)), &raw); err != nil {
		s.t.Fatal(err)
	}
	return raw.LastUsedAt
}

// await fails unless something becomes true within two minutes.
func await(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	for began := time.Now(); !isTrue(); time.Sleep(500 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("not true after two minutes: %s", what)
		}
	}
}

func (s *stage) awaitReady(instances ...string) {
	s.t.Helper()
	for _, name := range instances {
		await(s.t, name+" is ready", func() bool { return s.stateOf(name) == "READY" })
	}
}

func (s *stage) logOf(instance string) string {
	s.t.Helper()
	return s.incus("exec", instance, "--", "/.launcher", "logs")
}

func TestOfficialServicesCheckThemselves(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("home/compose.yaml", selfChecking)
	run.apply(s.provider() + stack("home") + selfCheckingApp)
	defer run.destroy()
	site := strings.TrimSpace(s.incus("list", "^site", "--format", "csv", "--columns", "n"))
	s.awaitReady("home-bare", "home-s6", "home-hangs", "home-forks", "home-floods", "home-migrates", "home-frozen", site)
	warns(t, run.planned())

	s.awaitReady("home-relapses", "home-slow", "home-rare", "home-cookie", "db")
	s.prints("home-cookie", "test -e /early || echo waited", "waited")
	s.prints("home-slow", "test -e /data/twice || echo alone", "alone")
	s.prints("home-rare", "awk '$1 - last < 20 { early++ } { last = $1 } END { print early + 0 }' /data/checks", "0")

	s.inside("home-migrates", "touch /migrating")
	s.incus("restart", "home-migrates")
	kept, sick := map[string]time.Time{}, map[string]time.Time{"home-s6": s.startOf("home-s6"), site: s.startOf(site)}
	for _, name := range []string{"home-bare", "home-hangs", "home-forks", "home-floods", "home-migrates", "home-frozen"} {
		kept[name] = s.startOf(name)
	}
	began := time.Now()
	s.incus("pause", "home-frozen")
	s.inside("home-hangs", "touch /data/sick")
	s.inside("home-floods", "touch /data/sick")
	s.inside("home-s6", "touch /config/stuck")
	s.inside(site, "touch /dev/shm/sick")
	s.inside("home-relapses", "touch /outage")
	sick["db"] = s.startOf("db")
	s.inside("db", "kill -STOP $(head -n 1 /var/lib/postgresql/data/pgdata/postmaster.pid)")

	for name, before := range sick {
		await(t, name+" is restarted", func() bool { return s.startOf(name).After(before) })
		t.Logf("%s was restarted after %.0f s", name, s.startOf(name).Sub(began).Seconds())
		s.awaitReady(name)
		says(t, s.logOf(name), "launcher: unhealthy", "is unhealthy, and is restarted")
	}
	if ends := s.shows("home-s6", "cat /config/shutdowns"); strings.Count(strings.TrimSpace(ends), "\n") != 0 {
		t.Errorf("s6 has not shut down once: %q", ends)
	}
	s.incus("start", "home-frozen")
	await(t, "a restart that hasn't helped is repeated", func() bool {
		return s.exec(t.Context(), "home-relapses", "[ $(/.launcher logs | grep -c 'and is restarted') -ge 2 ] && rm /outage") == nil
	})
	s.awaitReady("home-relapses")

	says(t, run.planned(), "Not healthy", "home-hangs", "did not finish within 2s", "home-floods", "home-migrates")
	for name, before := range kept {
		if !s.startOf(name).Equal(before) {
			t.Errorf("%s was restarted:\n%s", name, s.logOf(name))
		}
	}
	if log := s.logOf("home-frozen") + s.logOf("home-forks"); strings.Contains(log, "unhealthy") {
		t.Errorf("a freeze or a fork counts as a failure:\n%s", log)
	}
	for _, name := range []string{"home-hangs", "home-forks", "home-floods"} {
		s.prints(name, "[ $(ls -d /proc/[0-9]* | wc -l) -lt 16 ] && [ $(cat /.launcher-logs/* | wc -c) -lt 9000 ] && echo tidy", "tidy")
	}

	s.inside("home-hangs", "rm /data/sick")
	s.inside("home-floods", "rm /data/sick")
	s.inside("home-migrates", "rm /migrating")
	s.awaitReady("home-hangs", "home-floods", "home-migrates", "home-frozen")
	warns(t, run.planned())

	t.Log("one service stays stopped, also through an update, and starts again")
	home := func(more string) string {
		return s.provider() + selfCheckingApp + stack("home", fmt.Sprintf("overrides = { s6 = { %s } }", more))
	}
	run.apply(home("running = false"))
	run.settled()
	if state := s.stateOf("home-s6"); state != "STOPPED" || !s.startOf("home-bare").Equal(kept["home-bare"]) {
		t.Errorf("the service is %s, or another one was restarted", state)
	}
	run.apply(home(""))
	s.awaitReady("home-s6")
}

// Incus stores the configuration that a write has begun with. So a check that first passes while the ports open loses its result.
func TestOfficialServiceIsReadyAfterIncusHasForgottenIt(t *testing.T) {
	s := newStageOn(t, lab.AttachAlone(t))
	run := s.cli()
	run.file("shop/compose.yaml", "services: {web: {image: probe, restart: always, healthcheck: {test: pidof httpd}}}")
	run.apply(s.provider() + stack("shop"))
	defer run.destroy()
	s.awaitReady("shop-web")

	const write = `{"config": {"volatile.last_state.ready": "false"}, "devices": {"extra": {"type": "none"}}}`
	s.onServer("query", "-X", "PATCH", "/1.0/instances/shop-web?project="+s.project, "-d", write)
	s.awaitReady("shop-web")

	if err := s.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.awaitReady("shop-web")
	s.incus("config", "unset", "shop-web", "volatile.last_state.ready") // as a slow start of Incus does, after the watcher has connected
	s.awaitReady("shop-web")
}
