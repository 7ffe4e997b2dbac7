//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

const proxyImage = "nginx:1.28.0"

func TestOfficialDockerBridges(t *testing.T) { compareWithDocker(t, "bridges") }

// reachTable has a row for each container. "n" means that it reaches the other by name, and "a" at one of its addresses.
func reachTable(containers []string, shell func(container, command string) string) string {
	script, table := "try() { timeout 3 wget -q -O /dev/null http://$1:8080/; }\n", ""
	for _, to := range containers {
		addresses := strings.Fields(shell(to, `ip -4 -o address show scope global | awk -F '[ /]+' '{ print $4 }'`))
		_, name, _ := strings.Cut(to, "-")
		script += fmt.Sprintf("echo %[1]s:$(try %[1]s && echo n)$(for a in %s; do try $a && echo a & done | uniq) &\n", name, strings.Join(addresses, " "))
	}
	script = "(" + script + "echo alias:$(try alias && echo n); wait) 2>/dev/null | sort | xargs"
	for _, from := range containers {
		table += fmt.Sprintf("%-10s %s\n", from, strings.TrimSpace(shell(from, script)))
	}
	return table
}

func TestOfficialDockerWhoReachesWhom(t *testing.T) {
	s, engine := newStage(t), docker.Start(t, "library/probe")
	run, containers := s.cli(), []string{"door-proxy", "shop-web", "shop-db", "shop-job"}
	run.file("door/compose.yaml", "services: {proxy: {image: probe}}")
	run.file("shop/compose.yaml", `services:
  web: {image: probe, networks: {edge: {aliases: [alias]}, back: , front: }}
  db: {image: probe, networks: [back]}
  job: {image: probe, networks: [front], depends_on: [db]}
networks: {edge: {external: true, name: door_default}, back: {internal: true}, front: }
`)
	must := func(out string, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for _, name := range []string{"door", "shop"} {
		must(engine.Compose(t.Context(), filepath.Join(run.w.Dir, name), "up", "--detach", "--pull", "never"))
	}
	run.apply(s.provider() + stack("door") + stack("shop"))
	run.settled()
	want := reachTable(containers, func(name, command string) string {
		return must(engine.Run(t.Context(), "docker", "exec", name+"-1", "sh", "-c", command))
	})
	got := reachTable(containers, s.shows)
	if t.Logf("in Docker:\n%shere:\n%s", want, got); got != want || !strings.Contains(want, "shop-job   alias: db: job:na proxy: web:na") {
		t.Error("the tables are wrong")
	}
	// musl fails a lookup if its question for an IPv6 address gets an error.
	const names = "db. db.incus. proxy. proxy.incus. web."
	s.prints("shop-web", "for n in "+names+"; do nslookup -type=aaaa $n; done | grep -E 'NXDOMAIN|REFUSED|SERVFAIL'; echo asked", "asked")
	run.destroy()
}

// nameServersOf returns the processes of dnsmasq on the bridges of some instances.
func (s *stage) nameServersOf(instances ...string) (processes string) {
	for _, name := range instances {
		bridge := strings.TrimSpace(s.incus("config", "device", "get", name, "eth0", "parent"))
		file, err := os.ReadFile(filepath.Join(s.Server().Dir, "networks", bridge, "dnsmasq.pid"))
		if err != nil {
			s.t.Fatal(err)
		}
		_, pid, _ := strings.Cut(string(file), "\npid: ")
		processes += bridge + " " + strings.Fields(pid)[0] + "\n"
	}
	return processes
}

// TestOfficialStacksBehindAProxyStack has the proxy in a state of its own. It looks up the name for each request.
func TestOfficialStacksBehindAProxyStack(t *testing.T) {
	s, other := newStage(t), lab.NewNeighbour(t)
	door, apps := s.cli(), s.cli()
	const edge = "\nnetworks: {edge: {external: true}}"
	door.file("door/compose.yaml", `services:
  proxy: {image: "`+proxyImage+`", ports: ["39200:80"], networks: [edge], volumes: ["./site:/etc/nginx/conf.d/default.conf:ro"]}`+edge)
	door.file("door/site", `server { access_log off; resolver 127.0.0.11 ipv6=off; location ~ ^/(\w+) { proxy_pass http://$1:8080/release; } }`)
	config := func(tags ...int) string {
		all := s.provider()
		for n, tag := range tags {
			name := []string{"one", "two", "three"}[n]
			apps.file(name+"/compose.yaml", fmt.Sprintf(`services:
  web:
    {image: "example/service:%d", container_name: %s, restart: always, networks: [default, edge], volumes: [data:/data],
     environment: {STANDIN_FAILS: 1, STANDIN_DATA: /data}}
volumes: {data: }`+edge, tag, name))
			all += stack(name)
		}
		return all
	}
	url := "http://" + other.Server + ":39200/"
	apps.apply(config(1, 1))
	door.apply(s.provider() + stack("door"))
	requests := load.StartFrom(t.Context(), other.Dial, url+"one", 2)
	nameServers := s.nameServersOf("door-proxy", "one-web", "two-web")
	apps.apply(config(1, 1, 1))
	apps.apply(config(1, 1))
	apps.apply(config(1, 1, 1))
	result := requests.Stop()
	if t.Logf("while a stack joins, leaves and joins: %s", result); result.Failed > 0 || result.Sent == 0 {
		t.Error("the first stack has noticed the third")
	}
	if now := s.nameServersOf("door-proxy", "one-web", "two-web"); now != nameServers {
		t.Errorf("the name servers were:\n%s\nand are:\n%s", nameServers, now)
	}
	answers(t, other.Dial, url+"three", "1")

	s.inside("one-web", "echo one >/data/rows")
	s.inside("two-web", "echo two >/data/rows") // release 3 overwrites it before it fails
	requests = load.StartFrom(t.Context(), other.Dial, url+"three", 2)
	apps.rollsBack(config(2, 3, 1), failedMigration)
	result = requests.Stop()
	if t.Logf("while the others are updated: %s", result); result.Failed > 0 || result.Sent == 0 {
		t.Error("the third stack has noticed the updates")
	}
	answers(t, other.Dial, url+"one", "2")
	answers(t, other.Dial, url+"two", "1")
	s.prints("one-web", "cat /data/rows", "one")
	s.prints("two-web", "cat /data/rows", "two")
	door.settled()
	door.destroy()
	s.prints("one-web", fetch("three:8080/name")+";"+fetch("web:8080/name"), "three-web\none-web")
	apps.write(config(2, 1, 1))
	apps.settled()
	apps.destroy()
	if left := s.incus("network", "acl", "list", "--format", "json"); strings.Contains(left, `"`+s.project+`"`) {
		t.Errorf("left: %s", left)
	}
}
