//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// patroniApp returns a cluster of PostgreSQL with some settings.
func patroniApp(name, settings string, more ...string) string {
	return fmt.Sprintf(`resource "homelabops_app" %[1]q {
  name      = %[1]q
  type      = "postgres"
  image     = %[2]q
  replicas  = 3
  network   = homelabops_network.apps.name
  upstreams = { dcs = { app = homelabops_app.dcs.id } }
  volumes   = { data = { path = "/var/lib/postgresql/data" } }
  params    = { ttl = "20s", loop_wait = "2s", retry_timeout = "8s", postgresql = { %[3]s } }
  rollout   = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
  secrets_wo         = { superuser = "secret-1", replication = "replication-1" }
  secrets_wo_version = 1
  %[4]s
}
`, name, sitePostgres, settings, strings.Join(more, "\n  "))
}

// TestOfficialCopyLeavesTheOriginalAlone copies a database that subscribes to a publisher, and has a logical slot of its own.
func TestOfficialCopyLeavesTheOriginalAlone(t *testing.T) {
	repository := newStage(t).restServer()
	s := storeScene{newOrdinaryScene(t, "postgres/trixie"), replicatedStores["etcd"], "etcd"}
	s.arguments = strings.Replace(s.arguments, "v3.5.16", "v3.7.5", 1)
	run := &cli{t: t, w: s.w}
	sql := func(instance, statement string) string {
		return strings.TrimSpace(s.Exec(t, s.project, instance, "sh", "-c", psqlOverTCP+`"$0"`, statement))
	}

	const logical = `wal_level = "logical"`
	config := s.block() + offsite(s.offerRepository(repository)) + `resource "homelabops_network" "apps" { name = "hl-apps" }` + "\n" +
		s.app("dcs", 3) + patroniApp("source", logical) + patroniApp("db", logical, backedUp()) +
		s.app("keys", 3, backedUp(), `environment = { ETCDCTL_ENDPOINTS = "http://127.0.0.1:2379" }`)
	run.apply(config)

	sql("source-0-g0", "create table numbers (n int primary key); create publication everything for all tables")
	sql("db-0-g0", "create table numbers (n int primary key)")
	sql("db-0-g0", "create subscription numbers connection 'host=source-0-g0 user=postgres password=secret-1' publication everything")
	sql("db-0-g0", "select pg_create_logical_replication_slot('orders', 'pgoutput')")
	sql("source-0-g0", "insert into numbers select generate_series(1, 100)")
	await(t, "the original has 100 rows", func() bool { return sql("db-0-g0", "select count(*) from numbers") == "100" })

	t.Log("etcd is backed up with authentication and ETCDCTL_ENDPOINTS")
	for _, command := range []string{"user add root:secret", "role add root", "user grant-role root root", "auth enable"} {
		s.Exec(t, s.project, "keys-0-g0", strings.Fields("etcdctl "+command)...)
	}
	s.agentSays("now")
	if len(s.backupsOf("keys")) == 0 {
		t.Error("keys has no backup")
	}
	time.Sleep(time.Minute) // a cluster that has just started is never reported
	if plan := run.planned(); strings.Contains(plan, `App "keys"`) {
		t.Errorf("the plan has a warning for etcd with authentication:\n%s", plan)
	}
	s.Exec(t, s.project, "keys-0-g0", "etcdctl", "--user", "root:secret", "auth", "disable")

	t.Log("the copy starts although its wal_level allows no logical slot, and takes no row while the original pauses")
	says(t, run.applies(config+patroniApp("copy", "", backedUp(latest, `from = "db"`))), "The copy doesn't act as the original")
	sql("db-0-g0", "alter subscription numbers disable")
	sql("source-0-g0", "insert into numbers select generate_series(101, 150)")
	time.Sleep(15 * time.Second) // a subscriber tries every 5 seconds
	sql("db-0-g0", "alter subscription numbers enable")
	await(t, "the original has 150 rows", func() bool { return sql("db-0-g0", "select count(*) from numbers") == "150" })
	says(t, sql("copy-0-g0", "select count(*) from numbers"), "100")

	t.Log("the advice gives the copy a subscription of its own")
	sql("copy-0-g0", "alter subscription numbers disable; alter subscription numbers set (slot_name = none); drop subscription numbers; truncate numbers")
	for _, member := range []string{"copy-0-g0", "copy-1-g0", "copy-2-g0"} {
		sql(member, "alter system reset max_logical_replication_workers")
	}
	o := &operator{scene: s.scene}
	run.installCommand()
	o.types("homelabops restart copy")
	primary := partOf(t, o.types("homelabops status copy | grep -w primary"), `(copy-\d-g\d+)`)
	sql(primary, "create subscription own connection 'host=source-0-g0 user=postgres password=secret-1' publication everything")
	await(t, "the copy has 150 rows", func() bool { return sql(primary, "select count(*) from numbers") == "150" })

	t.Log("a restore that can't start says why")
	broken := patroniApp("broken", `shared_preload_libraries = "missing"`, backedUp(latest, `from = "db"`))
	refusal := run.fails(config + broken)
	if says(t, refusal, `could not access file "missing"`); strings.Contains(refusal, "healthy_deadline") {
		t.Errorf("the apply has waited for its deadline:\n%s", refusal)
	}
}
