//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// ordersFile has an application, and a tunnel that fetches its requests from the edge in proxiesFile. The provider doesn't know the tunnel's image.
const ordersFile = `services:
  web: {image: "example/orders:${TAG}", restart: always, ports: ["39801:8080"], volumes: [data:/data], networks: [default, door]}
  tunnel:
    image: example/restic-ssh:1
    restart: always
    init: true
    extra_hosts: ["edge:host-gateway"]
    entrypoint: [sh, -c, "while :; do ssh -N -p 39806 -o StrictHostKeyChecking=no -R 0.0.0.0:9000:web:8080 root@edge; sleep 1; done"]
volumes: {data: }
networks: {door: {external: true}}
`

// proxiesFile has three proxies with their default timeouts.
const proxiesFile = `services:
  traefik:
    image: traefik:v3.7
    command: [--entrypoints.web.address=:80, --providers.file.filename=/routes.yml]
    configs: [{source: traefik, target: /routes.yml}]
    ports: ["39802:80"]
    networks: [door]
  nginx: {image: "nginx:1.28.0", configs: [{source: nginx, target: /etc/nginx/conf.d/default.conf}], ports: ["39803:80"], networks: [door]}
  caddy: {image: "caddy:2.10", configs: [{source: caddy, target: /etc/caddy/Caddyfile}], ports: ["39804:80"], networks: [door]}
  edge:
    image: example/restic-ssh:1
    init: true
    entrypoint:
      - sh
      - -c
      - |
        echo sshd:x:100:65534::/run/sshd:/bin/false >>/etc/passwd; sed -i 's/^root:[^:]*/root:/' /etc/passwd; rm -f /etc/shadow; mkdir -p /run/sshd
        ssh-keygen -q -t ed25519 -N '' -f /host
        exec /usr/sbin/sshd -D -e -f /dev/null -h /host -o PermitRootLogin=yes -o PermitEmptyPasswords=yes -o GatewayPorts=yes
    ports: ["39806:22", "39805:9000"]
configs:
  traefik:
    content: |
      http:
        routers: {web: {rule: 'PathPrefix("/rows")', service: web}}
        services: {web: {loadBalancer: {servers: [{url: "http://web:8080"}]}}}
  nginx: {content: "server { resolver 127.0.0.11 ipv6=off; location /rows { set $$to web; proxy_pass http://$$to:8080; } }"}
  caddy: {content: ":80 {\n reverse_proxy /rows web:8080\n}"}
networks: {door: {external: true}}
`

var orderPaths = map[string]int{"a port": 39801, "Traefik": 39802, "nginx": 39803, "Caddy": 39804, "a tunnel": 39805}

// writeOrders posts 20 rows a second on each path during a change, and returns the results by path.
func writeOrders(t *testing.T, dial func(context.Context, string, string) (net.Conn, error), server string, change func()) map[string]load.Result {
	t.Helper()
	writers := map[string]*load.Load{}
	for path, port := range orderPaths {
		writers[path] = load.StartWriters(t.Context(), dial, fmt.Sprintf("http://%s:%d/rows", server, port))
	}
	change()
	time.Sleep(3 * time.Second)

	results := map[string]load.Result{}
	stopped := make(chan func(), len(writers))
	for path, w := range writers { // all stop sending at once
		go func() {
			r := w.Stop()
			stopped <- func() { results[path] = r }
		}()
	}
	for range writers {
		(<-stopped)()
	}
	for _, path := range slices.Sorted(maps.Keys(results)) {
		r := results[path]
		t.Logf("%-8s %4d acknowledged, %4d failed, median wait %.1fs, longest %.1fs",
			path, len(r.Bodies), r.Failed, r.MedianWait().Seconds(), r.Slowest.Seconds())
	}
	return results
}

// ordersHome runs ordersFile and proxiesFile with default settings.
type ordersHome struct {
	*stage
	run *cli
	far lab.Neighbour
}

func newOrdersHome(s *stage) ordersHome {
	h := ordersHome{s, s.cli(), lab.NewNeighbour(s.t)}
	h.run.file("shop/compose.yaml", ordersFile)
	h.run.file("door/compose.yaml", proxiesFile)
	h.run.apply(h.config(1, ""))
	h.awaitTunnel()
	return h
}

// awaitTunnel waits until release 1 answers through the tunnel.
func (h ordersHome) awaitTunnel() {
	h.t.Helper()
	h.eventually("door-edge", "wget -q -O - http://127.0.0.1:9000/release || :", func(got string) bool { return got == "1" })
}

func (h ordersHome) config(tag int, more string) string {
	return h.provider() + stack("door") + strings.Replace(stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag)), quickStack, more, 1)
}

// keepsAll fails the test if a row that was acknowledged during a change is missing afterwards.
func (h ordersHome) keepsAll(change func()) map[string]load.Result {
	h.t.Helper()
	results := writeOrders(h.t, h.far.Dial, h.far.Server, change)
	rows := h.incus("file", "pull", "shop-web/data/rows", "-")
	for path, r := range results {
		hasAllRows(h.t, rows, path, r)
	}
	return results
}

func hasAllRows(t *testing.T, rows, path string, r load.Result) {
	t.Helper()
	missing := slices.DeleteFunc(slices.Collect(maps.Keys(r.Bodies)), func(row string) bool { return strings.Contains(rows, row) })
	if len(missing) > 0 || len(r.Bodies) == 0 {
		t.Errorf("through %s, %d of %d acknowledged rows are missing; errors: %v", path, len(missing), len(r.Bodies), r.Errors)
	}
}

func TestOfficialNoAcknowledgedWriteIsLost(t *testing.T) {
	h := newOrdersHome(newStageOn(t, lab.AttachAlone(t))) // it measures waits

	t.Log("a good update")
	for path, r := range h.keepsAll(func() { h.run.apply(h.config(2, "")) }) {
		// A request that is under way at the stop fails. So do those that Caddy can't connect within three seconds, while the instance is gone.
		if limit := map[bool]int{false: 3, true: 60}[path == "Caddy"]; r.Failed > limit {
			t.Errorf("through %s, %d requests have failed: %v", path, r.Failed, r.Errors)
		}
	}

	t.Log("a version that takes writes, but whose first page fails")
	h.keepsAll(func() {
		out := h.run.fails(h.config(3, ""))
		says(t, out, "Rolled back")
		if strings.Contains(out, "has also undone") {
			t.Errorf("the rollback claims to have undone writes:\n%s", out)
		}
	})

	t.Log("a version that crashes after its health gate")
	var out string
	h.keepsAll(func() { out = h.run.fails(h.config(4, "")) })
	says(t, out, "New version fails, and stays", "a rollback would remove what they have written")
	t.Log(out[max(0, strings.Index(out, "Error: ")):])

	h.run.apply(h.config(2, "restore_point = "+partOf(t, out, `restore_point = ("[^"]+")`)))
	h.prints("shop-web", "wget -q -O - http://127.0.0.1:8080/release", "2")
	h.run.destroy()
}

func TestOfficialClientsStayHeldAfterAKill(t *testing.T) {
	h := newOrdersHome(newStageOn(t, lab.AttachAlone(t))) // it flushes the firewall
	h.keepsAll(func() {
		h.run.write(h.config(3, ""))
		h.run.killAt("is healthy and must stay healthy")
		changeServer(t, "nft flush ruleset", "true")
		time.Sleep(3 * time.Second)
		h.incus("restart", "shop-web")
		time.Sleep(5 * time.Second)
		if err := h.Reboot(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		h.expireLocks()
		h.run.apply(h.config(1, ""))
	})
	h.onServer("network", "set", h.Network(), "ipv4.firewall=true")
	h.onServer("network", "unset", h.Network(), "ipv4.firewall")
	h.run.apply("")
	h.awaitTunnel()
	h.run.destroy()
}

func TestOfficialAppHoldsBackClientsOnIPv6(t *testing.T) {
	l := lab.Attach(t)
	l.ExtraNetwork(t, "lab-orders", "ipv4.address=198.18.86.1/24", "ipv6.address=fd42:86::1/64")
	s := newStageOn(t, l)
	run := s.cli()
	config := func(tag int) string {
		return s.provider() + fmt.Sprintf(`resource "homelabops_app" "shop" {
  name     = "shop"
  type     = "generic-stateful"
  image    = "example/orders:%d"
  replicas = 1
  network  = "lab-orders"
  volumes  = { data = { path = "/data" } }
}
`, tag)
	}
	run.apply(config(1))
	address := strings.Fields(s.incus("list", "^shop$", "--format", "csv", "--columns", "6"))[0]

	writers := load.StartWriters(t.Context(), new(net.Dialer).DialContext, "http://["+address+"]:8080/rows")
	run.apply(config(2))
	says(t, run.fails(config(3)), "Rolled back")
	time.Sleep(3 * time.Second)
	result := writers.Stop()

	t.Logf("%d acknowledged, %d failed", len(result.Bodies), result.Failed)
	hasAllRows(t, s.incus("file", "pull", "shop/data/rows", "-"), "IPv6", result)
	run.destroy()
}

func TestOfficialEarlyServiceAndStoppedWorkerPassAGoodUpdate(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", `x-needs: &needs {test: "timeout 2 wget -q -O - http://store:8080/release", interval: 2s}
services:
  store: {image: "example/orders:${TAG}", restart: always, volumes: [data:/data], networks: [back]}
  front: {image: "example/orders:${TAG}", restart: always, healthcheck: *needs, depends_on: [store], networks: [default, back]}
  worker: {image: "example/orders:1", restart: always, entrypoint: [sleep, 1d], init: true, healthcheck: *needs, depends_on: [store], networks: [back]}
volumes: {data: }
networks: {back: }
`)
	config := func(tag int) string {
		const early = "overrides = { front = { early_clients = true } }"
		return s.provider() + strings.Replace(stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag)), quickStack, early, 1)
	}
	run.apply(config(1))
	s.incus("stop", "shop-worker")
	run.apply(config(2))
	s.prints("shop-worker", "wget -q -O - http://store:8080/release", "2")
	s.prints("shop-front", "cat /proc/sys/net/ipv4/ip_default_ttl", "64")
	run.settled()
	run.destroy()
}

// The launchers of 025ea623 can't hold back clients, and an update doesn't replace the instance of an unchanged service.
func TestOfficialUpgradeHoldsBackTheClientsOfAnUnchangedService(t *testing.T) {
	s := newStage(t)
	u := newUpgrade(s, "025ea623")
	u.now.file("shop/compose.yaml", `services:
  web: {image: "example/orders:${TAG}", restart: always, ports: ["39808:8080"], volumes: [web:/data]}
  side: {image: "example/orders:1", restart: always, volumes: [side:/data]}
  front: {image: "example/orders:1", restart: always, ports: ["39807:8080"]}
volumes: {web: , side: }
`)
	config := func(tag int) string {
		return s.provider() + strings.Replace(stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag)), quickStack, "", 1)
	}
	u.earlier.apply(config(1))
	u.plans()

	writers := load.StartWriters(t.Context(), new(net.Dialer).DialContext, "http://"+s.addressOf("shop-side")+":8080/rows")
	says(t, u.now.fails(config(3)), "Rolled back")
	u.now.apply(config(2))
	time.Sleep(3 * time.Second)
	result := writers.Stop()

	t.Logf("%d acknowledged, %d failed", len(result.Bodies), result.Failed)
	hasAllRows(t, s.incus("file", "pull", "shop-side/data/rows", "-"), "the bridge", result)
	u.now.destroy()
}

// This test only measures what the same clients see of a good update in Docker.
func TestOfficialDockerUpdatesUnderWrites(t *testing.T) {
	lab.AttachAlone(t)
	d, folder := docker.Start(t, "example/orders", "example/restic-ssh", "library/traefik", "library/nginx", "library/caddy"), t.TempDir()
	up := func(name, file string) {
		project := filepath.Join(folder, name)
		err := os.MkdirAll(project, 0o755)
		if err == nil {
			err = os.WriteFile(filepath.Join(project, "compose.yaml"), []byte(file), 0o644)
		}
		if err == nil {
			_, err = d.Compose(t.Context(), project, "up", "--detach", "--pull", "never")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := d.Run(t.Context(), "docker", "network", "create", "door"); err != nil {
		t.Fatal(err)
	}
	up("door", proxiesFile)
	up("shop", strings.Replace(ordersFile, "${TAG}", "1", 1))
	time.Sleep(5 * time.Second)

	for path, r := range writeOrders(t, d.Dial, "127.0.0.1", func() { up("shop", strings.Replace(ordersFile, "${TAG}", "2", 1)) }) {
		if len(r.Bodies) == 0 {
			t.Errorf("no write has succeeded through %s: %v", path, r.Errors)
		}
	}
}
