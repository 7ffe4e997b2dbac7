//go:build lab

package acceptance_test

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// official is an App with an official container image.
type official struct {
	config      string    // body of the resource, with the placeholders IMAGE and LISTEN
	old, new    string    // references of two releases
	bad         string    // reference of a release that does not work
	badOutput   string    // expected in the error after an update to the bad release
	change      [2]string // text in config, and its replacement
	strategy    string    // expected strategy for that change
	hasDowntime bool      // its updates interrupt traffic
	write, read []string  // commands that write data, and print it
	path        string    // URL path for the load test; defaults to "/"
	noHTTP      bool      // the test sends no HTTP requests
	deadline    string    // healthy_deadline; empty for 60s
	drain       string    // drain_timeout; empty for 5s
}

var officials = map[string]official{
	"caddy": {
		config: `
  type     = "caddy"
  image    = "IMAGE"
  replicas = 2
  params   = { config = ":80 {\n  respond hello\n}" }
  volumes  = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80 }] }`,
		old: "docker:caddy:2.10", new: "docker:caddy:2.10.2", bad: "docker:caddy:2.11", badOutput: "needs a newer kernel",
		change: [2]string{"hello", "changed"}, strategy: "in-place",
	},
	"haproxy": {
		config: `
  type     = "haproxy"
  image    = "IMAGE"
  replicas = 2
  params = { config = <<-EOT
    defaults
      mode http
      timeout connect 5s
      timeout client 30s
      timeout server 30s
    frontend web
      bind *:80
      http-request return status 200 content-type text/plain string hello
  EOT
  }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80 }] }`,
		old: "docker:haproxy:3.0.11", new: "docker:haproxy:3.0.12", bad: "docker:haproxy:3.0.13", badOutput: "libcrypt",
		change: [2]string{"hello", "changed"}, strategy: "in-place",
	},
	"generic-stateless": {
		config: `
  type     = "generic-stateless"
  image    = "IMAGE"
  replicas = 2
  limits   = { memory = "128MiB" }
  health   = { http = { port = 8080 }, interval = "500ms" }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80, target = 8080 }] }`,
		old: "docker:traefik/whoami:v1.10.3", new: "docker:traefik/whoami:v1.10.4", bad: "docker:traefik/whoami:v1.11.0", badOutput: "500 Internal Server Error",
		change: [2]string{"128MiB", "256MiB"}, strategy: "in-place",
	},
	"generic-stateful": {
		config: `
  type     = "generic-stateful"
  image    = "IMAGE"
  replicas = 1
  limits   = { memory = "128MiB" }
  volumes  = { data = { path = "/data", size = "256MiB" } }
  health   = { http = { port = 80, path = "/alive" }, interval = "500ms" }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80 }] }`,
		old: "docker:vaultwarden/server:1.34.3", new: "docker:vaultwarden/server:1.35.0", bad: "docker:vaultwarden/server:1.36.0", badOutput: "500 Internal Server Error",
		write:  []string{"curl", "-sS", "-d", "42", "http://127.0.0.1/rows"},
		read:   []string{"curl", "-sS", "http://127.0.0.1/sum"},
		change: [2]string{"128MiB", "256MiB"}, strategy: "in-place", hasDowntime: true,
	},
	"nginx": {
		config: `
  type     = "nginx"
  image    = "IMAGE"
  replicas = 2
  params   = { sites = { main = "server { listen 80; location / { return 200 'hello'; } }" } }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80 }] }`,
		old: "docker:nginx:1.28.0", new: "docker:nginx:1.28.1", bad: "docker:nginx:1.28.2", badOutput: "no licence found",
		change: [2]string{"hello", "changed"}, strategy: "in-place",
		drain: "30s", // nginx ends a connection after 1,000 requests, which can take a busy machine more than 5s
	},
	"prometheus": {
		config: `
  type     = "prometheus"
  image    = "IMAGE"
  replicas = 1
  params   = { config = "global: { scrape_interval: 15s }" }
  volumes  = { data = { path = "/prometheus", size = "256MiB" } }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80, target = 9090 }] }`,
		old: "docker:prom/prometheus:v3.5.0", new: "docker:prom/prometheus:v3.5.1", bad: "docker:prom/prometheus:v3.6.0", badOutput: "unsupported format",
		change: [2]string{"15s", "30s"}, strategy: "in-place", hasDowntime: true,
	},
	"postgres": {
		config: `
  type     = "postgres"
  image    = "IMAGE"
  replicas = 1
  params   = { postgresql = { work_mem = "5MB", max_connections = "50" } }
  volumes  = { data = { path = "/var/lib/postgresql/data", size = "512MiB" } }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 5432 }] }
  secrets_wo         = { superuser = "s3cret" }
  secrets_wo_version = 1`,
		old: "docker:postgres:17.5", new: "docker:postgres:17.6", bad: "docker:postgres:17.7", badOutput: "incompatible with server",
		write:  []string{"psql", "-U", "postgres", "-c", "create table kept as select 42 as n"},
		read:   []string{"psql", "-U", "postgres", "-Atc", "select n from kept"},
		change: [2]string{"5MB", "6MB"}, strategy: "in-place", hasDowntime: true,
	},
	"etcd": {
		config: `
  type     = "etcd"
  image    = "IMAGE"
  replicas = 1
  params   = { snapshot_count = 10000 }
  volumes  = { data = { path = "/var/lib/etcd", size = "256MiB" } }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80, target = 2379 }] }`,
		old: "quay:coreos/etcd:v3.5.16", new: "quay:coreos/etcd:v3.5.17", bad: "quay:coreos/etcd:v3.5.18", badOutput: "unknown command",
		write:  []string{"etcdctl", "put", "kept", "42"},
		read:   []string{"etcdctl", "get", "kept"},
		change: [2]string{"10000", "20000"}, strategy: "quorum", path: "/version", // /health fails for a moment while the leader changes
	},
	"galera": {
		config: `
  type     = "galera"
  image    = "IMAGE"
  replicas = 1
  limits   = { memory = "1GiB" }
  volumes  = { data = { path = "/var/lib/mysql" } }
  secrets_wo         = { root = "s3cret" }
  secrets_wo_version = 1`,
		old: "docker:mariadb:10.11.18", new: "docker:mariadb:10.11.19", bad: "docker:mariadb:10.11.20", badOutput: "unsupported processor",
		write:  []string{"mariadb", "-e", "create database d; create table d.kept (n int primary key); insert into d.kept values (42)"},
		read:   []string{"mariadb", "-h127.0.0.1", "-ps3cret", "-e", "select n from d.kept"},
		change: [2]string{"1GiB", "2GiB"}, strategy: "in-place", noHTTP: true,
		deadline: "5m", // the provider's default: the deadline also covers unpacking the image and the state transfer
	},
	"alloy": {
		config: `
  type     = "alloy"
  image    = "IMAGE"
  replicas = 1
  params   = { config = "logging { level = \"info\" }" }
  endpoint = { listen_address = "LISTEN", ports = [{ listen = 80, target = 12345 }] }`,
		old: "docker:grafana/alloy:v1.10.0", new: "docker:grafana/alloy:v1.10.1", bad: "docker:grafana/alloy:v1.11.0", badOutput: "initial load",
		change: [2]string{"info", "warn"}, strategy: "in-place", path: "/-/ready",
	},
}

// TestOfficialImages deploys a sample of official container images as they are: create, change, update, and an update to a broken release.
// It needs Incus 7, see tools/incus7.
func TestOfficialImages(t *testing.T) {
	t.Parallel()
	for _, name := range sample.Of(t, 3, slices.Sorted(maps.Keys(officials))) {
		t.Run(name, func(t *testing.T) {
			o := officials[name]
			s := newStage(t)
			run := s.cli()
			config := func(image string, change bool) string {
				body := strings.NewReplacer("IMAGE", image, "LISTEN", s.listen).Replace(o.config)
				if change {
					body = strings.ReplaceAll(body, o.change[0], o.change[1])
				}
				rollout := fmt.Sprintf(`{ min_healthy_time = "1s", healthy_deadline = %q, settle_time = "1s", drain_timeout = %q }`,
					cmp.Or(o.deadline, "60s"), cmp.Or(o.drain, "5s"))
				return s.provider() + fmt.Sprintf("resource \"homelabops_app\" \"it\" {\n  name = %q\n  rollout = %s\n%s\n}\n", name, rollout, body)
			}
			var row []string
			step := func(what string, act func()) {
				if o.noHTTP || o.hasDowntime {
					began := time.Now()
					act()
					row = append(row, fmt.Sprintf("%s %.1f s", what, time.Since(began).Seconds()))
					return
				}
				requests := load.StartFrom(t.Context(), new(net.Dialer).DialContext, "http://"+s.listen+cmp.Or(o.path, "/"), 2)
				began := time.Now()
				act()
				took := time.Since(began)
				result := requests.Stop()
				if result.Failed > 0 {
					t.Errorf("%s: %s", what, result)
				}
				row = append(row, fmt.Sprintf("%s %.1f s, %d requests, %d failed", what, took.Seconds(), result.Sent, result.Failed))
			}
			began := time.Now()
			run.apply(config(o.old, false))
			row = append(row, fmt.Sprintf("create %.1f s", time.Since(began).Seconds()))
			run.settled()
			data := func(command []string) string {
				if command == nil {
					return ""
				}
				instance := strings.TrimSpace(s.incus("list", "--format", "csv", "--columns", "n"))
				return s.incus(append([]string{"exec", instance, "--"}, command...)...)
			}
			data(o.write)
			want := data(o.read)
			step("change", func() {
				run.plans(config(o.old, true), o.strategy)
				run.apply("")
			})
			run.settled()
			step("update", func() { run.apply(config(o.new, true)) })
			run.settled()
			step("bad update", func() {
				bad := config(o.bad, true)
				if strings.HasPrefix(o.badOutput, "500") { // it keeps running, so its update ends at the deadline
					bad = strings.Replace(bad, `"60s"`, `"25s"`, 1)
				}
				text := run.fails(bad)
				if !words(o.badOutput).MatchString(text) {
					t.Errorf("the error does not contain %q:\n%s", o.badOutput, text)
				}
			})
			run.apply(config(o.new, true))
			if o.read != nil {
				run.destroy()
				run.apply(config(o.new, true)) // uses the volumes that the destroy kept
			}
			if now := data(o.read); now != want {
				t.Errorf("data: %q, want %q", now, want)
			}
			run.destroy()
			t.Logf("official: %s: %s", name, strings.Join(row, "; "))
		})
	}
}
