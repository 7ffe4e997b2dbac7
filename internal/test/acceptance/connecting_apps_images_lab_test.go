//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// miniflux returns Miniflux and its database. With a wrong password, the new version of Miniflux doesn't start.
func (s *stage) miniflux(version, postgres, password string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "db" {
  name     = "miniflux-db"
  type     = "postgres"
  image    = "docker:postgres:%s"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data" } }
  rollout  = { min_healthy_time = "1s", settle_time = "1s" }

  secrets_wo         = { superuser = "s3cret" }
  secrets_wo_version = 1
}

resource "homelabops_app" "miniflux" {
  name      = "miniflux"
  type      = "generic-stateless"
  image     = "docker:miniflux/miniflux:%s"
  replicas  = 1
  upstreams = { db = { app = homelabops_app.db.id, restore = false } }
  health    = { http = { port = 8080, path = "/healthcheck" }, interval = "500ms" }
  endpoint  = { listen_address = %q, ports = [{ listen = 80, target = 8080 }] }
  rollout   = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "5s" }

  environment = {
    DATABASE_URL_FILE   = "/etc/homelab-ops/secrets/database"
    ADMIN_PASSWORD_FILE = "/etc/homelab-ops/secrets/admin"
    ADMIN_USERNAME      = "admin"
    CREATE_ADMIN        = "1"
    RUN_MIGRATIONS      = "1"
  }
  secrets_wo         = { admin = "password", database = "postgres://postgres:%s@miniflux-db/postgres?sslmode=disable" }
  secrets_wo_version = 1
}
`, postgres, version, s.listen, password)
}

// addCategory adds a row through Miniflux's API, and reports whether Miniflux has confirmed it.
func (s *stage) addCategory(title string) bool {
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post("http://admin:password@"+s.listen+"/v1/categories", "application/json", strings.NewReader(fmt.Sprintf(`{"title":%q}`, title)))
	if err != nil {
		return false
	}
	_ = response.Body.Close()
	return response.StatusCode == http.StatusCreated
}

// whileWriting adds rows to Miniflux during a change, and fails the test if a confirmed row is lost.
func (s *stage) whileWriting(what string, change func()) {
	s.whileWritingTo("miniflux-db", what, change)
}

// whileWritingTo is whileWriting for a database in another instance.
func (s *stage) whileWritingTo(db, what string, change func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	var (
		rows   []string
		failed int
		gap    time.Duration
		done   = make(chan struct{})
	)
	go func() {
		defer close(done)
		last := time.Now()
		defer func() { gap = max(gap, time.Since(last)) }()
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			if title := fmt.Sprintf("%s %d.", what, len(rows)+failed); s.addCategory(title) {
				rows, gap, last = append(rows, title), max(gap, time.Since(last)), time.Now()
			} else {
				failed++
			}
		}
	}()
	change()
	stop()
	<-done
	stored, lost := s.inside(db, "psql -U postgres -Atc 'select title from categories'"), 0
	for _, title := range rows {
		if !strings.Contains(stored, title) {
			lost++
		}
	}
	s.t.Logf("%s: %d rows written, %d lost, %d writes failed, longest gap %.1f s", what, len(rows), lost, failed, gap.Seconds())
	if lost > 0 || len(rows) == 0 || !s.addCategory("after "+what) {
		s.t.Errorf("%s: rows were lost, or Miniflux accepts no writes", what)
	}
}

// TestOfficialMinifluxWithItsDatabase updates the real Miniflux and its PostgreSQL while a client writes.
func TestOfficialMinifluxWithItsDatabase(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	fails := func(config string, parts ...string) {
		text := run.fails(config)
		for _, part := range append(parts, "Rolled back") {
			if !words(part).MatchString(text) {
				t.Errorf("the output does not contain %q:\n%s", part, text)
			}
		}
	}
	run.apply(s.miniflux("2.3.5", "17.5", "s3cret"))
	run.settled()
	s.whileWriting("failed update of Miniflux", func() { fails(s.miniflux("2.3.6", "17.5", "wrong"), "authentication failed for user") })
	s.whileWriting("Miniflux 2.3.5 to 2.3.6", func() { run.apply(s.miniflux("2.3.6", "17.5", "s3cret")) })
	s.whileWriting("PostgreSQL 17.5 to 17.6", func() { run.apply(s.miniflux("2.3.6", "17.6", "s3cret")) })
	s.whileWriting("failed update of a killed PostgreSQL", func() {
		// A suspended server can't shut down. It is killed, so that the snapshot has the data of a crashed database.
		s.inside("miniflux-db", `read -r pid <"$PGDATA/postmaster.pid" && kill -STOP "$pid"`)
		fails(s.miniflux("2.3.6", "17.7", "s3cret"), "incompatible with server", "lose their connections: miniflux")
	})
	if log := s.incus("console", "--show-log", "miniflux-db"); !strings.Contains(log, "automatic recovery in progress") {
		t.Errorf("PostgreSQL was not killed:\n%s", log)
	}
	run.write(s.miniflux("2.3.6", "17.6", "s3cret"))
	run.settled()
	run.destroy()
}

// TestOfficialProxiesFollowReplicas updates an App behind Caddy and nginx: first without downtime, then with downtime.
// In between, a reload of nginx fails.
func TestOfficialProxiesFollowReplicas(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(tag, more string) string {
		return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "web" {
  name    = "backend"
  type    = "generic-stateless"
  image   = "docker:traefik/whoami:%s"
  health  = { http = { port = 8080 }, interval = "500ms" }
  rollout = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "5s", allow_downtime = true }
  %s
}

resource "homelabops_app" "caddy" {
  name      = "proxy-caddy"
  type      = "caddy"
  image     = "docker:caddy:2.10"
  replicas  = 1
  upstreams = { web = { app = homelabops_app.web.id } }
  params    = { config = ":80 {\n  reverse_proxy http://{upstreams.web:8080}\n}" }
  rollout   = { min_healthy_time = "1s", settle_time = "1s" }
}

resource "homelabops_app" "nginx" {
  name      = "proxy-nginx"
  type      = "nginx"
  image     = "docker:nginx:1.28.0"
  replicas  = 1
  upstreams = { web = { app = homelabops_app.web.id } }
  params    = { sites = { main = "upstream web { server {upstreams.web:8080} max_fails=0; }\nserver { listen 80; location / { proxy_pass http://web; } }" } }
  rollout   = { min_healthy_time = "1s", settle_time = "1s" }
}
`, tag, more)
	}
	underLoad := func(text string, downtime bool) {
		streams := map[string]*load.Load{}
		for name, address := range s.addresses("proxy-") {
			streams[name] = load.Start(t.Context(), "http://"+address+"/", 2)
		}
		if len(streams) != 2 {
			t.Fatalf("%d proxies have an address, want 2", len(streams))
		}
		run.apply(text)
		for name, stream := range streams {
			result := stream.Stop()
			t.Logf("%s, downtime %t: %s", name, downtime, result)
			if result.Failed > 0 && !downtime || len(result.Bodies) < 2 {
				t.Errorf("%s: want answers of both versions without a failure, got %v", name, result.Bodies)
			}
		}
		run.settled()
	}
	run.apply(config("v1.10.3", "replicas = 2"))
	underLoad(config("v1.10.4", "replicas = 2"), false)
	run.apply(config("v1.10.4", "replicas = 1"))
	s.inside("proxy-nginx-g0", `echo 'pid /tmp/pid; error_log /tmp/log; events {} http { access_log off; server { listen 81; } }' >/tmp/conf
cp /usr/sbin/nginx /tmp/other && /tmp/other -e /tmp/log -c /tmp/conf`)
	portInUse := strings.Replace(config("v1.10.4", "replicas = 1"), "listen 80;", "listen 80; listen 81;", 1)
	outputHas(t, run.fails(portInUse), "bind() to 0.0.0.0:81 failed")
	underLoad(config("v1.10.3", "replicas = 1\n  volumes = { data = { path = \"/data\" } }"), true)
	run.destroy()
}

// TestOfficialIdleConnectionOfCaddyIsNotCutOff has a Caddyfile with which Caddy keeps its connections through a reload.
func TestOfficialIdleConnectionOfCaddyIsNotCutOff(t *testing.T) {
	s := newStage(t)
	config := s.provider() + `
resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = "traefik/whoami:v1.10.3"
  replicas = 1
  health   = { http = { port = 8080 } }
}

resource "homelabops_app" "door" {
  name      = "door"
  type      = "caddy"
  image     = "caddy:2.10"
  replicas  = 1
  ports     = ["38238:80"]
  upstreams = { web = { app = homelabops_app.web.id } }
  params    = { config = ":80 {\n  reverse_proxy {upstreams.web:8080}\n}\n" }
}

output "door" { value = homelabops_app.door.endpoints[0] }
`
	run := s.cli()
	outputHas(t, run.applies(config), "tcp://0.0.0.0:38238")
	answers := func(want string) {
		t.Helper()
		if got, err := call("http://127.0.0.1:38238/", ""); !strings.Contains(got, want) {
			t.Errorf("got %q (%v), want %s", got, err, want)
		}
	}

	answers("v1.10.3")
	s.prints("door-g0", "caddy reload --force --config /etc/caddy/Caddyfile 2>/dev/null; sleep 1; grep -c ':1F90 01' /proc/net/tcp", "1")
	out := run.applies(strings.Replace(config, "v1.10.3", "v1.10.4", 1))
	t.Log(regexp.MustCompile(`Modifications complete after \S+`).FindString(out))
	hasNoWarning(t, out)
	answers("v1.10.4")
	run.destroy()
}
