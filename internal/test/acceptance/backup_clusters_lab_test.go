//go:build lab

package acceptance_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// replicatedStore is an App type with a way to write and to read a value.
type replicatedStore struct {
	arguments string
	writing   func(value string) []string
	reading   []string
	identity  []string // prints what a copy must not share with its original; nil if it may
}

var replicatedStores = map[string]replicatedStore{
	"galera": {
		arguments: `image = "mariadb:10.11.18"
  volumes = { data = { path = "/var/lib/mysql" } }
  params  = { mariadb = { wsrep_sync_wait = "1" } }
  secrets_wo         = { root = "not-a-real-secret" }
  secrets_wo_version = 1`,
		writing: func(value string) []string {
			return []string{"mariadb", "-pnot-a-real-secret", "-e", "create database if not exists shop; " +
				"create table if not exists shop.one (n int primary key, value text); replace into shop.one values (1, '" + value + "')"}
		},
		reading: []string{"mariadb", "-pnot-a-real-secret", "-Ne", "select value from shop.one"},
	},
	"etcd": {
		arguments: `image = "quay.io/coreos/etcd:v3.5.16"
  volumes = { data = { path = "/var/lib/etcd" } }`,
		writing:  func(value string) []string { return []string{"etcdctl", "put", "one", value} },
		reading:  []string{"etcdctl", "get", "one", "--print-value-only"},
		identity: []string{"etcdctl", "member", "list", "--write-out", "json"},
	},
}

// storeScene is an App of a replicatedStore on an ordinary cluster.
type storeScene struct {
	*scene
	replicatedStore
	kind string
}

func (s storeScene) app(name string, replicas int, more ...string) string {
	return fmt.Sprintf(`resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = %[2]q
  replicas = %[3]d
  network  = homelabops_network.apps.name
  rollout  = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
  %[4]s
  %[5]s
}
`, name, s.kind, replicas, s.arguments, strings.Join(more, "\n  "))
}

func (s storeScene) members(name string) []string {
	return strings.Fields(s.list("list", "^"+name+"-", "--columns", "n"))
}

func (s storeScene) put(name, value string) {
	members := s.members(name)
	s.Exec(s.t, s.project, members[len(members)-1], s.writing(value)...)
}

// has checks the number of an App's members, and the value in each.
func (s storeScene) has(name string, count int, value string) {
	s.t.Helper()
	members := s.members(name)
	if len(members) != count {
		s.t.Fatalf("%s has the members %v, want %d", name, members, count)
	}
	for _, member := range members {
		if got := strings.TrimSpace(s.Exec(s.t, s.project, member, s.reading...)); got != value {
			s.t.Errorf("%s has %q, want %q", member, got, value)
		}
	}
}

func TestOfficialGaleraAndEtcdComeBackFromABackup(t *testing.T) {
	for kind, store := range replicatedStores {
		t.Run(kind, func(t *testing.T) {
			// Not in parallel: the clusters share a kernel, and the guest API of Incus 7 fails for the second of two instances with one name.
			repository := newStageOn(t, lab.Attach(t)).restServer()
			s := storeScene{newOrdinaryScene(t), store, kind}
			run := &cli{t: t, w: s.w}
			common := s.block() + offsite(s.offerRepository(repository)) + `resource "homelabops_network" "apps" { name = "hl-apps" }` + "\n"

			run.apply(common + s.app("db", 3, backedUp()))
			s.put("db", "saved")
			s.agentSays("now")
			s.put("db", "later")

			t.Log("a copy leaves the original alone")
			run.apply(common + s.app("db", 3, backedUp()) + s.app("copy", 3, backedUp(latest, `from = "db"`)))
			s.has("copy", 3, "saved")
			s.put("copy", "copied")
			s.has("db", 3, "later")
			if s.identity != nil {
				idOf := func(member string) string {
					return partOf(t, s.Exec(t, s.project, member, s.identity...), `"cluster_id":(\d+)`)
				}
				if idOf("db-0-g0") == idOf("copy-0-g0") {
					t.Error("the copy has the cluster ID of the original")
				}
			}

			t.Log("a return, and its undoing")
			out := run.applies(common + s.app("db", 3, backedUp(), `restore_point = "backup.`+s.backupsOf("db")[0].ID+`"`))
			s.has("db", 3, "saved")
			undo := partOf(t, out, `to undo the return, set restore_point\s=\s(".*?")`)
			run.apply(common + s.app("db", 3, backedUp(), "restore_point = "+undo))
			s.has("db", 3, "later")
			run.settled()

			t.Log("a drill")
			s.agentSays("now")
			drilled := common + s.app("db", 3, backedUp(`drill_every = "30d"`))
			run.apply(drilled)
			says(t, run.applies(drilled), "Drill passed")

			t.Log("the first replica is stale when the App is destroyed")
			_, err := s.Incus(t.Context(), "stop", s.members("db")[0])
			s.do(err)
			s.put("db", "last")
			run.apply(common)
			says(t, run.fails(common+s.app("db", 1)), "may have the latest data")
			run.apply(common + s.app("db", 3))
			s.has("db", 3, "last")
		})
	}
}

// TestOfficialPatroniThatCanLoseWrites has Debian 12's Patroni 3.0.2 in the image with the prefix postgres-old-patroni.
func TestOfficialPatroniThatCanLoseWrites(t *testing.T) {
	const danger = "Patroni 3.0.2 can lose acknowledged writes"
	s := newSite(t, "postgres/bookworm", "postgres-old-patroni/bookworm")
	s.example = s.example[:strings.Index(s.example, `resource "homelabops_app" "web"`)]
	s.run.installCommand()
	status := func() string {
		command := exec.CommandContext(t.Context(), "sh", "-c", "homelabops status")
		command.Env = s.w.Command(t.Context()).Env
		out, err := command.CombinedOutput()
		s.do(err)
		return string(out)
	}

	s.choose("1.0.0", "postgres-old-patroni/15.18")
	says(t, s.run.fails(s.example), danger, "Everything that was created has been removed")

	t.Log("a deployed cluster gets warnings, and can still return to a backup")
	s.choose("1.0.0", "postgres/15.18")
	s.appliesWith()
	s.choose("1.0.0", "postgres-old-patroni/15.18")
	s.appliesWith()
	says(t, s.run.planned(), "No changes", danger)
	says(t, status(), "PROBLEM: pg-db: "+danger)
	s.agentSays("now")
	s.appliesWith(fmt.Sprintf("restore_point = %q", "backup."+s.backupsOf("pg-db")[0].ID))

	t.Log("an image with a later Patroni ends them")
	s.choose("1.0.0", "postgres/15.18")
	hasNoWarning(t, s.appliesWith())
	if after := s.run.planned() + status(); strings.Contains(after, "can lose") {
		t.Errorf("the warning stays:\n%s", after)
	}
}
