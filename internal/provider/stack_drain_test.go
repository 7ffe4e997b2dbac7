package provider_test

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// spreadFile has no service that asks for a rolling update, and none that is pinned.
const spreadFile = `x-service: &service {image: "registry.example.net/web:${TAG:-1.0.0}", restart: always, healthcheck: {test: [CMD, healthy]}}
services:
  web: {<<: *service, depends_on: [db], deploy: {replicas: 3}}
  agent: {<<: *service, deploy: {mode: global}}
  db: {image: "registry.example.net/postgres:17", restart: always, volumes: [db:/data]}
volumes: {db: }
`

const spreadEvenly = "agent: m1 m2 m3; db: m1; web: m1 m2 m3"

func spreadShop(t *testing.T, more ...string) *shop {
	t.Helper()
	s := newSwarm(t, homeCluster...)
	s.write("compose.yaml", strings.Replace(spreadFile, "volumes: {db: }", strings.Join(append(more, "volumes: {db: }"), "\n"), 1))
	s.mustApply(s.config)
	s.appends("shop-db", rows, "a")
	return s
}

// drain sets drain_nodes, and refreshes.
func (r *testResource) drain(nodes ...any) {
	r.t.Helper()
	r.configure(values{"lock_timeout": "2m", "drain_nodes": nodes})
	if !r.state.IsNull() {
		r.mustNot("refresh", r.refresh())
	}
}

// isSpread fails unless the services run on some nodes. It ignores the instances that are given up.
func (s *shop) isSpread(want string) {
	s.t.Helper()
	nodes := map[string][]string{}
	for _, i := range s.incus.Instances() {
		if service := i.Config[app.KeyService]; service != "" && i.Running() && i.ExpandedConfig[app.KeyAbandoned] == "" {
			nodes[service] = append(nodes[service], i.Location)
		}
	}

	var got []string
	for _, service := range slices.Sorted(maps.Keys(nodes)) {
		got = append(got, service+": "+strings.Join(slices.Sorted(slices.Values(nodes[service])), " "))
	}
	if text := strings.Join(got, "; "); text != want {
		s.t.Errorf("the services are spread as\n%s, want\n%s", text, want)
	}
}

// keepsServing fails the test if any instance starts or stops while fewer than some replicas of a service run. Revive ends that.
func (s *shop) keepsServing(service string, count int) {
	s.incus.Meanwhile(0, incustest.To(http.MethodPut, "/1.0/instances/*/state"), func(context.Context) bool {
		running := slices.DeleteFunc(s.incus.Instances(), func(i incus.Instance) bool { return i.Config[app.KeyService] != service || !i.Running() })
		if len(running) < count {
			s.t.Errorf("only %d replicas of %s run", len(running), service)
		}
		return true
	})
}

func TestNodesAreDrainedRebootedAndRestoredInTurn(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	s.isSpread(spreadEvenly)
	s.keepsServing("web", 3)
	changesBridge := func(r incustest.Request) bool {
		return r.Method != http.MethodGet && strings.HasPrefix(r.Path, "/1.0/networks/")
	}
	s.incus.Meanwhile(0, changesBridge, func(context.Context) bool {
		t.Error("a bridge is changed, so Incus restarts its name server on each node")
		return true
	})

	for _, turn := range []struct{ node, drained, back string }{
		{"m1", "agent: m2 m3; db: m2; web: m2 m2 m3", "agent: m1 m2 m3; db: m2; web: m1 m2 m3"},
		{"m3", "agent: m1 m2; db: m2; web: m1 m2 m2", "agent: m1 m2 m3; db: m2; web: m1 m2 m3"},
		{"m2", "agent: m1 m3; db: m1; web: m1 m1 m3", spreadEvenly},
	} {
		s.drain(turn.node)
		s.mustApply(s.config)
		s.isSpread(turn.drained)
		if left := slices.IndexFunc(s.incus.Instances(), func(i incus.Instance) bool { return i.Location == turn.node }); left >= 0 {
			t.Errorf("%s is left on %s", s.incus.Instances()[left].Name, turn.node)
		}

		s.incus.EvacuateMember(turn.node)
		s.mustBeSettled(s.config)
		s.incus.OfflineMember(turn.node)
		s.mustBeSettled(s.config)
		s.incus.BootMember(turn.node)
		s.must(s.incus.RestoreMember(turn.node))
		s.mustBeSettled(s.config)

		s.drain()
		s.mustApply(s.config)
		s.isSpread(turn.back)
		s.mustBeSettled(s.config)
		if found := s.incus.Resolve("shop-db", "web"); len(found) != 3 {
			t.Errorf("the database finds %v", found)
		}
	}
	s.sees("shop-db", rows, "a")
}

func TestDrainStopsOnlyWhatHasDataOrOneReplica(t *testing.T) {
	t.Parallel()
	s := spreadShop(t, "  cron: {<<: *service, depends_on: [db]}")
	s.drain("m1")
	warns(t, s.plan(s.config).diagnostics, "A part of stack", "stops db, cron", "It leaves agent, web running")

	t.Log("the database fails on its new node")
	s.incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] == "db" && i.Location != "m1" {
			return errors.New("no such luck")
		}
		return nil
	}
	says(t, s.apply(s.config), "Rolled back", "no such luck")
	s.isSpread("agent: m2 m3; cron: m1; db: m1; web: m2 m2 m3")
	if found := s.incus.Resolve("shop-db", "web"); len(found) != 3 {
		t.Errorf("the database finds %v", found)
	}

	s.incus.OnStart = nil
	s.keepsServing("web", 3)
	s.mustApply(s.config)
	s.isSpread("agent: m2 m3; cron: m2; db: m2; web: m2 m2 m3")
	s.sees("shop-db", rows, "a")
	s.mustBeSettled(s.config)
}

func TestKilledDrainIsCompletedOrUndone(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, func(t *testing.T) *shop { return spreadShop(t) }, func(s *shop, write int) bool {
		s.drain("m1")
		if !s.killedAt(write, s.config) {
			return true
		}
		if write%2 == 0 {
			s.drain("m1")
			s.mustApply(s.config)
		}

		s.drain()
		s.mustApply(s.config)
		s.expect("services.web.nodes", "[m1; m2; m3]")
		s.sees(s.instanceOf("db"), rows, "a")
		s.mustBeSettled(s.config)
		return false
	})
}

const pinnedProxy = "  proxy: {<<: *service, deploy: {placement: {constraints: [node.hostname == m3]}}}"

func TestWhatIsPinnedIsNamedAndStays(t *testing.T) {
	t.Parallel()
	s := spreadShop(t, pinnedProxy)
	door := s.beside("door", "services:\n  proxy: {SERVICE, restart: always}\n")
	door.mustApply(door.on("m3"))

	s.drain("m3", "m9")
	said := s.plan(s.config).diagnostics
	warns(t, said, "Stays on a drained node", "service proxy", "its placement allows no other node")
	warns(t, said, "Unknown node in drain_nodes", "m9")
	warns(t, door.plan(door.on("m3")).diagnostics, "Stays on a drained node", "the argument node")
	s.mustApply(s.config)

	s.incus.EvacuateMember("m3")
	s.incus.OfflineMember("m3")
	s.mustBeSettled(s.config)
	warns(t, s.plan(s.config).diagnostics, "Stack is without its node", "node m3, which runs proxy, is offline")
	s.incus.BootMember("m3")
	s.must(s.incus.RestoreMember("m3"))
	s.isSpread("agent: m1 m2; db: m1; proxy: m3 m3; web: m1 m1 m2")
	s.mustBeSettled(s.config)
}

func TestDrainGivesUpADeadNode(t *testing.T) {
	t.Parallel()
	s := spreadShop(t, pinnedProxy, "  cache: {<<: *service, deploy: {placement: {constraints: [node.hostname != m1]}}}")
	s.incus.OfflineMember("m3")
	s.mustBeSettled(s.config)
	warns(t, s.plan(s.config).diagnostics, "Stack is without its node", `drain_nodes = ["m3"]`)

	s.drain("m3")
	s.keepsServing("db", 1)
	s.appliesWith(s.config, "Replica waits for its node", "service proxy")
	s.isSpread("agent: m1 m2; cache: m2; db: m1; web: m1 m1 m2")
	s.mustBeSettled(s.config)
	s.incus.Revive()
	s.config = s.tag("1.1.0")
	s.mustApply(s.config)
	s.mustBeSettled(s.config)

	s.incus.BootMember("m3")
	s.drain()
	s.appliesWith(s.config, "Old copy is deleted")
	s.isSpread("agent: m1 m2 m3; cache: m2; db: m1; proxy: m3; web: m1 m2 m3")
	s.expect("services.proxy.version", "1.1.0")
	s.mustBeSettled(s.config)
}

func TestDeadReplicaWithoutDataBlocksNoChange(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	s.incus.OfflineMember("m3")
	s.mustNot("refresh", s.refresh())
	s.config = s.tag("1.1.0")
	s.appliesWith(s.config, "Node is given up", "shop-web-2")
	s.isSpread("agent: m1 m2; db: m1; web: m1 m1 m2")
	s.mustBeSettled(s.config)

	s.incus.BootMember("m3")
	s.mustNot("refresh", s.refresh())
	s.mustApply(s.config)
	s.isSpread(spreadEvenly)
	s.mustBeSettled(s.config)
}

func spreadShopBackedUpOnM2(t *testing.T) *shop {
	t.Helper()
	s := newSwarm(t, homeCluster...)
	o := s.runningOffsite(backuptest.NewRepository())
	s.write("compose.yaml", spreadFile)
	s.config = backedUp(s.config)
	s.drain("m1")
	s.mustApply(s.config)
	s.appends("shop-db", rows, "a")
	s.must(o.agents.RunNow(t.Context(), theAgent+"-m2", "shop"))
	return s
}

func TestDrainOfADeadNodeLeavesItsDataUntilTheUserAsksForTheBackup(t *testing.T) {
	t.Parallel()
	s := spreadShopBackedUpOnM2(t)

	s.incus.OfflineMember("m2")
	s.drain("m2")
	warns(t, s.plan(s.config).diagnostics, "Stack is without its node", `backup.restore = "latest"`)
	says(t, s.plan(s.tag("1.1.0")).diagnostics, "Node is offline", `backup.restore = "latest"`)

	s.config = backedUp(s.config, "restore", "latest")
	s.appliesWith(s.config, "Restore from a backup")
	s.isSpread("agent: m3; db: m1; web: m1 m1 m3") // m1 lacks an address for the agent
	s.sees("shop-db-on-m1", rows, "a")
	s.mustBeSettled(s.config)
}

func TestMaintenanceNeverStartsAStackFromItsBackup(t *testing.T) {
	t.Parallel()
	s := spreadShopBackedUpOnM2(t)
	s.config = backedUp(s.config, "restore", "latest")
	s.mustApply(s.config)

	s.incus.EvacuateMember("m2")
	s.incus.OfflineMember("m2")
	s.drain("m2")
	s.mustBeSettled(s.config)
	warns(t, s.plan(s.config).diagnostics, "Stack is without its node", "the data of an evacuated node is not given up", "incus cluster remove --force m2")
}

func TestDrainTakesReplicasOffAnEvacuatedNode(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	s.incus.EvacuateMember("m3")
	s.mustBeSettled(s.config)
	warns(t, s.plan(s.config).diagnostics, "Stack is without its node", "incus cluster restore m3", "drain_nodes")

	s.drain("m3")
	s.mustApply(s.config)
	s.mustBeSettled(s.config)
	s.must(s.incus.RestoreMember("m3"))
	s.isSpread("agent: m1 m2; db: m1; web: m1 m1 m2")
}

func TestStackLeavesAnEvacuatedNodeThatIsOffAndLetsIncusRestoreIt(t *testing.T) {
	t.Parallel()
	s, _ := shopWithBackup(t)
	s.incus.EvacuateMember("m2")
	s.incus.OfflineMember("m2")
	s.mustNot("refresh", s.refresh())
	s.config = s.recoversOn("m3")
	s.appliesWith(s.config, "Node is given up")
	s.sees("shop-db-on-m3", rows, "ab")

	s.incus.BootMember("m2")
	s.must(s.incus.RestoreMember("m2"))
	if old, _ := s.incus.Instance("shop-db"); old.ExpandedConfig["environment."+launcher.FenceVariable] == "" {
		t.Error("nothing keeps the old database from running")
	}
	s.mustNot("refresh", s.refresh())
	s.appliesWith(s.config, "Old copy is deleted")
	s.runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
}

func TestLinksAreOnlyWhereAClientMayBe(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	hasLinks := func(want string) {
		t.Helper()
		var nodes []string
		for _, i := range s.incus.Instances() {
			if i.Config[app.KeyLinkOf] != "" {
				nodes = append(nodes, i.Location)
			}
		}
		if got := strings.Join(slices.Compact(slices.Sorted(slices.Values(nodes))), " "); got != want {
			t.Errorf("the links are on %q, want %q", got, want)
		}
		s.mustBeSettled(s.config)
	}
	apply := func(file string) {
		t.Helper()
		s.compose("services:\n  db: {SERVICE, restart: always}\n" + file)
		s.mustApply(s.config)
	}

	apply("")
	hasLinks("")
	apply("  web: {SERVICE, restart: always, deploy: {placement: {constraints: [node.hostname == m3]}}}\n")
	hasLinks("m1 m3")
	s.resolves("shop-web", "db", "shop-db")
	apply("networks: {default: {name: edge}}\n")
	hasLinks("m1 m2 m3")
	apply("")
	hasLinks("")

	client := s.app()
	client.mustApply(counted(2, values{"upstreams": values{"db": values{"app": "shop-db"}}}))
	hasLinks("m1 m2 m3")
	client.mustNot("destroy", client.destroy())
	s.mustBeSettled(s.config)
}

func TestPlanSaysWhyReplicasShareANode(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.write("compose.yaml", "services: {db: {image: registry.example.net/postgres:17, deploy: {replicas: 3}}}")
	warns(t, s.plan(s.config).diagnostics, "Replicas share one node", "its image declares a volume at /data", "tmpfs")
}

func TestApplyAfterAKilledDestroyLetsItsLinksRestartAgain(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	isLink := func(i incus.Instance) bool { return i.Config[app.KeyLinkOf] != "" }
	link := s.incus.Instances()[slices.IndexFunc(s.incus.Instances(), isLink)]
	s.tagged(link.Name, map[string]string{"boot.autorestart": "false", app.KeyPaused: "true"})

	s.mustNot("refresh", s.refresh())
	s.mustApply(s.config)
	if config := s.configOf(link.Name); config["boot.autorestart"] != "true" || config[app.KeyPaused] != "" {
		t.Errorf("the link has %v", config)
	}
	s.mustBeSettled(s.config)
}
