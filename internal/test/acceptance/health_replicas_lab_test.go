//go:build lab

package acceptance_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// proxied has replicas behind both proxies, and others on a published port. They cut off their requests when they stop.
// A replica answers with errors while it has the file /sick, and waits before its start if it has the file /slow.
const proxied = `x-replicas: &replicas
  image: nginx:1.28.0
  stop_signal: SIGTERM
  entrypoint: [sh, -c, '[ ! -e /slow ] || sleep 8; exec nginx -g "daemon off;"']
  configs: [{source: web, target: /etc/nginx/conf.d/default.conf}]
  environment: {RELEASE: "${RELEASE}"}
  healthcheck: {test: [CMD, curl, -fsS, -o, /dev/null, "http://127.0.0.1/"], interval: 2s, retries: 2, start_period: 1m}
  deploy:
    replicas: ${REPLICAS}
    update_config: {order: start-first}
services:
  web: *replicas
  direct: {<<: *replicas, ports: ["39823:80"]}
  caddy:
    image: caddy:2.10.2
    restart: always
    ports: ["39821:80"]
    configs: [{source: caddy, target: /etc/caddy/Caddyfile}]
  nginx:
    image: nginx:1.28.0
    restart: always
    ports: ["39822:80"]
    configs: [{source: nginx, target: /etc/nginx/conf.d/default.conf}]
configs:
  caddy: {content: ":80 {\n\treverse_proxy web:80\n}\n"}
  nginx:
    content: |
      server {
        access_log off;
        resolver 127.0.0.11 valid=1s ipv6=off;
        location / { set $$web web; proxy_pass http://$$web; }
      }
  web:
    content: |
      server {
        access_log off;
        if (-f /sick) { return 500; }
        location / { return 200 $$remote_addr; }
        location /slow { limit_rate 150; default_type text/plain; alias /usr/share/nginx/html/index.html; }
      }
`

// traffic has quick and slow requests on each way to the replicas, by URL.
type traffic map[string]*load.Load

func (s *stage) startTraffic() traffic {
	all := traffic{}
	for port := 39821; port <= 39823; port++ {
		for _, path := range []string{"/", "/slow"} {
			url := fmt.Sprintf("http://%s:%d%s", s.Record().Subnet.Gateway(), port, path)
			all[url] = load.Start(s.t.Context(), url, 2)
		}
	}
	return all
}

// stop fails if a request has failed after a time.
func (all traffic) stop(t *testing.T, event string, noticed time.Time) {
	t.Helper()
	for _, url := range slices.Sorted(maps.Keys(all)) {
		result := all[url].Stop()
		t.Logf("%s, %s: %s", event, url, result)
		if result.LastFailure.After(noticed) || len(result.Bodies) == 0 {
			t.Errorf("%s: requests to %s have failed until %s after the limit", event, url, result.LastFailure.Sub(noticed))
		}
	}
}

func TestOfficialRequestsGoOnlyToReadyReplicas(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", proxied)
	shop := func(release, replicas int) string {
		return s.provider() + stack("shop", fmt.Sprintf("variables = { RELEASE = %d, REPLICAS = %d }", release, replicas))
	}
	run.apply(shop(1, 2))
	defer run.destroy()
	var noticed time.Time // requests may fail until then. It counts from the fault, which a busy Incus takes seconds to cause.
	during := func(event string, do func()) {
		t.Helper()
		noticed = time.Time{}
		requests := s.startTraffic()
		time.Sleep(time.Second)
		do()
		requests.stop(t, event, noticed)
	}

	during("a rolling update", func() { run.apply(shop(2, 2)) })
	during("more replicas, and fewer", func() {
		run.apply(shop(2, 3))
		run.apply(shop(2, 2))
	})

	replicas := strings.Fields(s.incus("list", "--format", "csv", "--columns", "n", "^shop-(direct|web)"))
	if len(replicas) != 4 {
		t.Fatalf("the replicas are %q", replicas)
	}
	for n := range 2 { // each replica has the published port and the connections of Caddy once
		pair := []string{replicas[n], replicas[n+2]}
		during("a replica restarts slowly", func() {
			for _, name := range pair {
				s.inside(name, "touch /slow")
				_ = s.exec(t.Context(), name, "kill 1") // the command may die with the container
			}
			noticed = time.Now().Add(9 * time.Second)
			time.Sleep(10 * time.Second)
			s.awaitReady(pair...)
		})

		during("a replica falls sick", func() {
			for _, name := range pair {
				s.inside(name, "touch /sick")
			}
			noticed = time.Now().Add(12 * time.Second)
			time.Sleep(17 * time.Second)
			s.seesClient()
			says(t, run.planned(), "Not healthy", pair[0], "500")
			for _, name := range pair {
				s.inside(name, "rm /sick")
			}
			s.awaitReady(pair...)
		})
	}

	t.Log("with a check that no replica passes, all get requests")
	for _, name := range replicas {
		s.inside(name, "mv /usr/bin/curl /")
	}
	during("a broken check, and then only one replica that passes", func() {
		time.Sleep(12 * time.Second)
		s.inside(replicas[2], "mv /curl /usr/bin/")
		time.Sleep(12 * time.Second)
		s.inside(replicas[3], "touch /sick") // by now, the proxies have left it
		time.Sleep(2 * time.Second)
	})
}

// seesClient fails unless the replica on the published port sees the address of its client.
func (s *stage) seesClient() {
	s.t.Helper()
	client := s.Record().Subnet.Gateway().String()
	requests := load.Start(s.t.Context(), "http://"+client+":39823/", 1)
	time.Sleep(300 * time.Millisecond)
	if seen := requests.Stop().Bodies; len(seen) != 1 || seen[client] == 0 {
		s.t.Errorf("the replica sees the clients %v, want %s", seen, client)
	}
}
