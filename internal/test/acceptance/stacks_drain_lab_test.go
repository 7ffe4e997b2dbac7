//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/life"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// spreadShop has a proxy on each node, three replicas that don't ask for a rolling update, and a database. No service is pinned.
const spreadShop = ledger + `    ports: ["39432:5432"]
  web:
    image: example/service:1
    tmpfs: [/cache]
    healthcheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/release"], interval: 2s, start_period: 1m}
    deploy: {replicas: 3}
  proxy:
    image: nginx:1.28.0
    ports: ["39081:80"]
    networks: [default, edge]
    volumes: ["./proxy.conf:/etc/nginx/conf.d/default.conf:ro"]
    deploy: {mode: global}
networks: {edge: {name: edge}}
`

const spreadProxy = `server {
  listen 80;
  access_log off;
  resolver 127.0.0.11 valid=1s ipv6=off;
  location / {
    set $web web;
    proxy_pass http://$web:8080;
    proxy_next_upstream off;
  }
}
`

const pinnedBlog = `services:
  post: {image: "example/service:1", restart: always, volumes: [files:/files], networks: [edge]}
networks: {edge: {name: edge}}
volumes: {files: }
`

// blockOn returns the provider block for a client that talks to one node.
func (s *scene) blockOn(node string, drained ...string) string {
	list, _ := json.Marshal(append([]string{}, drained...))
	return strings.Replace(s.block("drain_nodes = "+string(list)), s.Socket("m1"), s.Socket(node), 1)
}

func (s *scene) list(arguments ...string) string {
	s.t.Helper()
	out, err := s.Incus(s.t.Context(), append(arguments, "--format", "csv")...)
	s.do(err)
	return strings.Join(strings.Fields(out), " ")
}

// waitUntilSilent is waitUntilOffline for a node that may be evacuated.
func (s *scene) waitUntilSilent(node string) {
	s.t.Helper()
	await(s.t, node+" has missed its heartbeats", func() bool {
		_, err := s.Incus(s.t.Context(), "query", "/1.0/cluster/members/"+node+"/state")
		return err != nil && strings.Contains(err.Error(), "is offline")
	})
}

// TestOfficialNodesAreMaintainedInTurn follows the recipe for maintenance.
func TestOfficialNodesAreMaintainedInTurn(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", spreadShop)
	run.file("shop/proxy.conf", spreadProxy)
	run.file("blog/compose.yaml", pinnedBlog)
	stacks := stack("shop") + stack("blog", `node = "m2"`)
	run.apply(s.blockOn("m1") + stacks) // both create the shared network
	s.inside("shop-db", psql("create table rows (n int)"))
	s.inside("blog-post", "echo kept >/files/post")

	for n, node := range s.Members() {
		other := s.Members()[(n+2)%3]
		writer := startWanderer(t, s, n*1_000_000)
		requests := load.StartFrom(t.Context(), other.Dial, "http://"+other.IP().String()+":39081/release", 2)

		began := time.Now()
		said := run.applies(s.blockOn(other.Name, node.Name) + stacks)
		s.timed("the drain of "+node.Name, began)
		if left := s.list("list", "^shop-[a-z]+(-|$)", "location="+node.Name, "--columns", "n"); left != "" {
			t.Errorf("%s still has %s", node.Name, left)
		}
		if node.Name == "m2" {
			says(t, said, "service post stays on node m2")
		}

		s.do(s.Evacuate(t.Context(), node.Name))
		s.do(s.Crash(node.Name))
		s.waitUntilSilent(node.Name)
		says(t, run.applies(s.blockOn(other.Name, node.Name)+stacks), "0 added, 0 changed, 0 destroyed")
		s.endFault(node.Name)
		s.do(s.Restore(t.Context(), node.Name))
		s.inside("blog-post", "grep kept /files/post")

		run.apply(s.blockOn(other.Name) + stacks)
		result := requests.Stop()
		writer.stop()
		lost, _ := writer.lost(s, "shop-db")
		t.Logf("%s: %s; %d of %d rows lost; the database was down for %.1f s", node.Name, result, lost, len(writer.confirmed), writer.longestPause().Seconds())
		if result.Failed > 0 || lost > 0 {
			t.Error("requests have failed, or rows are lost")
		}
		if nodes := strings.Fields(s.list("list", "^shop-web", "--columns", "L")); !slices.Equal(slices.Sorted(slices.Values(nodes)), life.Nodes) {
			t.Errorf("the replicas are on %s", nodes)
		}
	}
	run.settled()

	t.Log("a dead node is drained, returns, and is restored")
	node := "m3"
	if s.list("list", "^shop-db$", "--columns", "L") == node {
		node = "m1"
	}
	s.do(s.Evacuate(t.Context(), node))
	s.do(s.Crash(node))
	s.waitUntilSilent(node)
	says(t, run.applies(s.blockOn("m2", node)+stacks), "Node is given up")
	run.settled()
	s.endFault(node)
	s.do(s.Restore(t.Context(), node))
	old := strings.Fields(s.list("list", "^shop-web", "location="+node, "--columns", "n"))[0]
	await(t, "the launcher of "+old+" has started nothing", func() bool {
		console, _ := s.Incus(t.Context(), "exec", old, "--", "/.launcher", "logs")
		return strings.Contains(console, "has given this instance up")
	})
	if said := run.applies(s.blockOn("m2") + stacks); !strings.Contains(said, "Old copy is deleted") || strings.Contains(said, "STILL RUN") {
		t.Errorf("the apply has said:\n%s", said)
	}
	run.settled()
}

// TestOfficialStackWithRestorePointsMovesAround makes three moves, and ten with TORTURE=all.
func TestOfficialStackWithRestorePointsMovesAround(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", `services: {web: {image: "example/service:${TAG}", tmpfs: [/cache], volumes: [files:/files]}}`+"\nvolumes: {files: }")
	config := func(node string, tag int, more ...string) string {
		rollout := `rollout = { min_healthy_time = "0s", settle_time = "0s", keep_snapshots = 5 }`
		text := stack("shop", fmt.Sprintf("node = %q\nvariables = { TAG = %d }", node, tag), strings.Join(more, "\n"))
		return s.block() + strings.Replace(text, quickStack, rollout, 1)
	}
	for n := range 6 {
		run.apply(config("m1", 1+n%2))
		s.inside("shop-web", fmt.Sprintf("echo %d >>/files/rows", n))
	}
	points := func() string {
		return s.list("storage", "volume", "snapshot", "list", s.Pool(), "shop-files", "--columns", "nT")
	}
	before := points()

	route := "m3 m1 m2"
	if sample.All() {
		route = "m2 m1 m3 m1 m2 m3 m2 m1 m3 m2"
	}
	for n, node := range strings.Fields(route) {
		said := run.applies(config(node, 2))
		if strings.Contains(said, "during the downtime") || strings.Contains(said, "second attempt") {
			t.Errorf("move %d: %s", n+1, said)
		}
		s.inside("shop-web", fmt.Sprintf("test $(wc -l </files/rows) = %d; echo moved >>/files/rows", 6+n))
	}
	t.Logf("the restore points were %s, and are %s", before, points())
	says(t, points(), strings.Split(before[strings.Index(before, "shop-g4"):], " shop-")[0])

	for _, m := range s.Members() {
		folder := filepath.Join(m.PoolFolder(s.Pool()), "custom")
		left := mustShell(t, "ls "+folder+" "+folder+"-snapshots | grep -v '^/' || true")
		t.Logf("%s has %q", m.Name, strings.Fields(left))
		if strings.Contains(left, "migration") || (m.Name != "m2" && strings.TrimSpace(left) != "") {
			t.Error("a move has left that")
		}
	}
	run.apply(config("m2", 1, `restore_point = "shop-g4"`))
	s.inside("shop-web", "test $(wc -l </files/rows) = 5")
}

// TestOfficialMovingStackGetsItsEditedFiles writes to a volume while two nodes have it, which needs a temporary container.
func TestOfficialMovingStackGetsItsEditedFiles(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", `services: {web: {image: "example/service:1", tmpfs: [/cache], volumes: [./config:/config]}}`)

	for _, node := range []string{"m1", "m2"} {
		run.file("shop/config/node", node)
		run.apply(s.block() + stack("shop", fmt.Sprintf("node = %q", node)))
		s.inside("shop-web", "grep "+node+" /config/node && test $(stat -c %u /config/node) = 0")
	}
}
