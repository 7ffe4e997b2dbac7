package clusters_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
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

func spreadShop(t *testing.T, more ...string) *Shop {
	t.Helper()
	s := NewSwarm(t, HomeCluster...)
	s.Write("compose.yaml", strings.Replace(spreadFile, "volumes: {db: }", strings.Join(append(more, "volumes: {db: }"), "\n"), 1))
	s.MustApply(s.Config)
	s.Appends("shop-db", Rows, "a")
	return s
}

func TestNodesAreDrainedRebootedAndRestoredInTurn(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	s.IsSpread(spreadEvenly)
	s.KeepsServing("web", 3)
	changesBridge := func(r incustest.Request) bool {
		return r.Method != http.MethodGet && strings.HasPrefix(r.Path, "/1.0/networks/")
	}
	s.Incus.Meanwhile(0, changesBridge, func(context.Context) bool {
		t.Error("a bridge is changed, so Incus restarts its name server on each node")
		return true
	})

	for _, turn := range []struct{ node, drained, back string }{
		{"m1", "agent: m2 m3; db: m2; web: m2 m2 m3", "agent: m1 m2 m3; db: m2; web: m1 m2 m3"},
		{"m3", "agent: m1 m2; db: m2; web: m1 m2 m2", "agent: m1 m2 m3; db: m2; web: m1 m2 m3"},
		{"m2", "agent: m1 m3; db: m1; web: m1 m1 m3", spreadEvenly},
	} {
		s.Drain(turn.node)
		s.MustApply(s.Config)
		s.IsSpread(turn.drained)
		if left := slices.IndexFunc(s.Incus.Instances(), func(i incus.Instance) bool { return i.Location == turn.node }); left >= 0 {
			t.Errorf("%s is left on %s", s.Incus.Instances()[left].Name, turn.node)
		}

		s.Incus.EvacuateMember(turn.node)
		s.MustBeSettled(s.Config)
		s.Incus.OfflineMember(turn.node)
		s.MustBeSettled(s.Config)
		s.Incus.BootMember(turn.node)
		s.Must(s.Incus.RestoreMember(turn.node))
		s.MustBeSettled(s.Config)

		s.Drain()
		s.MustApply(s.Config)
		s.IsSpread(turn.back)
		s.MustBeSettled(s.Config)
		if found := s.Incus.Resolve("shop-db", "web"); len(found) != 3 {
			t.Errorf("the database finds %v", found)
		}
	}
	s.Sees("shop-db", Rows, "a")
}

func TestDrainStopsOnlyWhatHasDataOrOneReplica(t *testing.T) {
	t.Parallel()
	s := spreadShop(t, "  cron: {<<: *service, depends_on: [db]}")
	s.Drain("m1")
	Warns(t, s.Plan(s.Config).Diagnostics, "A part of stack", "stops db, cron", "It leaves agent, web running")

	t.Log("the database fails on its new node")
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] == "db" && i.Location != "m1" {
			return errors.New("no such luck")
		}
		return nil
	}
	Says(t, s.Apply(s.Config), "Rolled back", "no such luck")
	s.IsSpread("agent: m2 m3; cron: m1; db: m1; web: m2 m2 m3")
	if found := s.Incus.Resolve("shop-db", "web"); len(found) != 3 {
		t.Errorf("the database finds %v", found)
	}

	s.Incus.OnStart = nil
	s.KeepsServing("web", 3)
	s.MustApply(s.Config)
	s.IsSpread("agent: m2 m3; cron: m2; db: m2; web: m2 m2 m3")
	s.Sees("shop-db", Rows, "a")
	s.MustBeSettled(s.Config)
}

func TestKilledDrainIsCompletedOrUndone(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, func(t *testing.T) *Shop { return spreadShop(t) }, func(s *Shop, write int) bool {
		s.Drain("m1")
		if !s.KilledAt(write, s.Config) {
			return true
		}
		if write%2 == 0 {
			s.Drain("m1")
			s.MustApply(s.Config)
		}

		s.Drain()
		s.MustApply(s.Config)
		s.Expect("services.web.nodes", "[m1; m2; m3]")
		s.Sees(s.InstanceOf("db"), Rows, "a")
		s.MustBeSettled(s.Config)
		return false
	})
}

const pinnedProxy = "  proxy: {<<: *service, deploy: {placement: {constraints: [node.hostname == m3]}}}"

func TestWhatIsPinnedIsNamedAndStays(t *testing.T) {
	t.Parallel()
	s := spreadShop(t, pinnedProxy)
	door := s.Beside("door", "services:\n  proxy: {SERVICE, restart: always}\n")
	door.MustApply(door.On("m3"))

	s.Drain("m3", "m9")
	said := s.Plan(s.Config).Diagnostics
	Warns(t, said, "Stays on a drained node", "service proxy", "its placement allows no other node")
	Warns(t, said, "Unknown node in drain_nodes", "m9")
	Warns(t, door.Plan(door.On("m3")).Diagnostics, "Stays on a drained node", "the argument node")
	s.MustApply(s.Config)

	s.Incus.EvacuateMember("m3")
	s.Incus.OfflineMember("m3")
	s.MustBeSettled(s.Config)
	Warns(t, s.Plan(s.Config).Diagnostics, "Stack is without its node", "node m3, which runs proxy, is offline")
	s.Incus.BootMember("m3")
	s.Must(s.Incus.RestoreMember("m3"))
	s.IsSpread("agent: m1 m2; db: m1; proxy: m3 m3; web: m1 m1 m2")
	s.MustBeSettled(s.Config)
}

func TestDrainGivesUpADeadNode(t *testing.T) {
	t.Parallel()
	s := spreadShop(t, pinnedProxy, "  cache: {<<: *service, deploy: {placement: {constraints: [node.hostname != m1]}}}")
	s.Incus.OfflineMember("m3")
	s.MustBeSettled(s.Config)
	Warns(t, s.Plan(s.Config).Diagnostics, "Stack is without its node", `drain_nodes = ["m3"]`)

	s.Drain("m3")
	s.KeepsServing("db", 1)
	s.AppliesWith(s.Config, "Replica waits for its node", "service proxy")
	s.IsSpread("agent: m1 m2; cache: m2; db: m1; web: m1 m1 m2")
	s.MustBeSettled(s.Config)
	s.Incus.Revive()
	s.Config = s.Tag("1.1.0")
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)

	s.Incus.BootMember("m3")
	s.Drain()
	s.AppliesWith(s.Config, "Old copy is deleted")
	s.IsSpread("agent: m1 m2 m3; cache: m2; db: m1; proxy: m3; web: m1 m2 m3")
	s.Expect("services.proxy.version", "1.1.0")
	s.MustBeSettled(s.Config)
}

func TestDeadReplicaWithoutDataBlocksNoChange(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	s.Incus.OfflineMember("m3")
	s.MustNot("refresh", s.Refresh())
	s.Config = s.Tag("1.1.0")
	s.AppliesWith(s.Config, "Node is given up", "shop-web-2")
	s.IsSpread("agent: m1 m2; db: m1; web: m1 m1 m2")
	s.MustBeSettled(s.Config)

	s.Incus.BootMember("m3")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(s.Config)
	s.IsSpread(spreadEvenly)
	s.MustBeSettled(s.Config)
}

func spreadShopBackedUpOnM2(t *testing.T) *Shop {
	t.Helper()
	s := NewSwarm(t, HomeCluster...)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Write("compose.yaml", spreadFile)
	s.Config = BackedUp(s.Config)
	s.Drain("m1")
	s.MustApply(s.Config)
	s.Appends("shop-db", Rows, "a")
	s.Must(o.Agents.RunNow(t.Context(), TheAgent+"-m2", "shop"))
	return s
}

func TestDrainOfADeadNodeLeavesItsDataUntilTheUserAsksForTheBackup(t *testing.T) {
	t.Parallel()
	s := spreadShopBackedUpOnM2(t)

	s.Incus.OfflineMember("m2")
	s.Drain("m2")
	Warns(t, s.Plan(s.Config).Diagnostics, "Stack is without its node", `backup.restore = "latest"`)
	Says(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "Node is offline", `backup.restore = "latest"`)

	s.Config = BackedUp(s.Config, "restore", "latest")
	s.AppliesWith(s.Config, "Restore from a backup")
	s.IsSpread("agent: m3; db: m1; web: m1 m1 m3") // m1 lacks an address for the agent
	s.Sees("shop-db-on-m1", Rows, "a")
	s.MustBeSettled(s.Config)
}

func TestMaintenanceNeverStartsAStackFromItsBackup(t *testing.T) {
	t.Parallel()
	s := spreadShopBackedUpOnM2(t)
	s.Config = BackedUp(s.Config, "restore", "latest")
	s.MustApply(s.Config)

	s.Incus.EvacuateMember("m2")
	s.Incus.OfflineMember("m2")
	s.Drain("m2")
	s.MustBeSettled(s.Config)
	Warns(t, s.Plan(s.Config).Diagnostics, "Stack is without its node", "the data of an evacuated node is not given up", "incus cluster remove --force m2")
}

func TestDrainTakesReplicasOffAnEvacuatedNode(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	s.Incus.EvacuateMember("m3")
	s.MustBeSettled(s.Config)
	Warns(t, s.Plan(s.Config).Diagnostics, "Stack is without its node", "incus cluster restore m3", "drain_nodes")

	s.Drain("m3")
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)
	s.Must(s.Incus.RestoreMember("m3"))
	s.IsSpread("agent: m1 m2; db: m1; web: m1 m1 m2")
}

func TestStackLeavesAnEvacuatedNodeThatIsOffAndLetsIncusRestoreIt(t *testing.T) {
	t.Parallel()
	s, _ := shopWithBackup(t)
	s.Incus.EvacuateMember("m2")
	s.Incus.OfflineMember("m2")
	s.MustNot("refresh", s.Refresh())
	s.Config = s.RecoversOn("m3")
	s.AppliesWith(s.Config, "Node is given up")
	s.Sees("shop-db-on-m3", Rows, "ab")

	s.Incus.BootMember("m2")
	s.Must(s.Incus.RestoreMember("m2"))
	if old, _ := s.Incus.Instance("shop-db"); old.ExpandedConfig["environment."+launcher.FenceVariable] == "" {
		t.Error("nothing keeps the old database from running")
	}
	s.MustNot("refresh", s.Refresh())
	s.AppliesWith(s.Config, "Old copy is deleted")
	s.Runs("shop-cron-on-m3@m3 shop-db-on-m3@m3 shop-web-on-m3@m3")
}

func TestLinksAreOnlyWhereAClientMayBe(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	hasLinks := func(want string) {
		t.Helper()
		var nodes []string
		for _, i := range s.Incus.Instances() {
			if i.Config[app.KeyLinkOf] != "" {
				nodes = append(nodes, i.Location)
			}
		}
		if got := strings.Join(slices.Compact(slices.Sorted(slices.Values(nodes))), " "); got != want {
			t.Errorf("the links are on %q, want %q", got, want)
		}
		s.MustBeSettled(s.Config)
	}
	apply := func(file string) {
		t.Helper()
		s.Compose("services:\n  db: {SERVICE, restart: always}\n" + file)
		s.MustApply(s.Config)
	}

	apply("")
	hasLinks("")
	apply("  web: {SERVICE, restart: always, deploy: {placement: {constraints: [node.hostname == m3]}}}\n")
	hasLinks("m1 m3")
	s.Resolves("shop-web", "db", "shop-db")
	apply("networks: {default: {name: edge}}\n")
	hasLinks("m1 m2 m3")
	apply("")
	hasLinks("")

	client := s.App()
	client.MustApply(Counted(2, Values{"upstreams": Values{"db": Values{"app": "shop-db"}}}))
	hasLinks("m1 m2 m3")
	client.MustNot("destroy", client.Destroy())
	s.MustBeSettled(s.Config)
}

func TestPlanSaysWhyReplicasShareANode(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.Write("compose.yaml", "services: {db: {image: registry.example.net/postgres:17, deploy: {replicas: 3}}}")
	Warns(t, s.Plan(s.Config).Diagnostics, "Replicas share one node", "its image declares a volume at /data", "tmpfs")
}

func TestApplyAfterAKilledDestroyLetsItsLinksRestartAgain(t *testing.T) {
	t.Parallel()
	s := spreadShop(t)
	isLink := func(i incus.Instance) bool { return i.Config[app.KeyLinkOf] != "" }
	link := s.Incus.Instances()[slices.IndexFunc(s.Incus.Instances(), isLink)]
	s.Tagged(link.Name, map[string]string{"boot.autorestart": "false", app.KeyRestartsOff: "true"})

	s.MustNot("refresh", s.Refresh())
	s.MustApply(s.Config)
	if config := s.ConfigOf(link.Name); config["boot.autorestart"] != "true" || config[app.KeyRestartsOff] != "" {
		t.Errorf("the link has %v", config)
	}
	s.MustBeSettled(s.Config)
}
