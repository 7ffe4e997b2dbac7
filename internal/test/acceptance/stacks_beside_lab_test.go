//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// In besideFile, web has a volume, and its version 3 exits at once.
const besideFile = `configs: {hba: {content: "local all all trust\nhost all all all trust\n"}}
services:
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba, -c, checkpoint_timeout=30]
    configs: [hba]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 60}
    ports: ["29432:5432"]
    volumes: [db:/var/lib/postgresql/data]
  cache: {image: probe, restart: always}
  web: {image: "example/service:${TAG}", restart: always, environment: {STANDIN_FAILS: 1}, depends_on: [db, cache]}
volumes: {db: }
`

// moveMoney keeps its connection, so it also writes during the snapshots. The sum of the accounts stays 0.
func moveMoney(ctx context.Context, dsn string) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		connecting, stop := context.WithTimeout(ctx, time.Second)
		c, err := pgconn.Connect(connecting, dsn)
		stop()
		if err != nil {
			continue
		}
		for ; err == nil; time.Sleep(5 * time.Millisecond) {
			waiting, stop := context.WithTimeout(ctx, 3*time.Second)
			_, err = c.Exec(waiting, "insert into accounts (amount) values (7); select pg_sleep(0.002); insert into accounts (amount) values (-7)").ReadAll()
			stop()
		}
		_ = c.Close(ctx)
	}
}

func TestOfficialUpdatesLeavePostgreSQLRunning(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", besideFile)
	config := func(tag int) string {
		return s.provider() + stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag))
	}
	sql := func(statement string) string { return s.shows("shop-db", `psql -U postgres -Atc "`+statement+`"`) }
	run.apply(config(1))
	s.inside("shop-db", `psql -U postgres -c "create table rows (n int primary key); create table accounts (id serial primary key, amount int)"`)

	const dsn = "host=127.0.0.1 port=29432 user=postgres sslmode=disable connect_timeout=1"
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var clients sync.WaitGroup
	var acknowledged []string
	clients.Go(func() { moveMoney(ctx, dsn) })
	clients.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			if _, err := query(ctx, dsn, fmt.Sprintf("insert into rows values (%d)", n)); err == nil {
				acknowledged = append(acknowledged, fmt.Sprint(n))
			}
			time.Sleep(50 * time.Millisecond)
		}
	})

	rounds := 1
	if sample.Torture() {
		rounds = 20
	}
	starts := func() string { return s.incus("list", "shop-(db|cache)", "--format", "csv", "--columns", "np") }
	for round := range rounds {
		before := starts()
		says(t, run.applies(config(2-round%2)), "the update stops web", "but closes the published ports of db")
		if after := starts(); after != before || !strings.Contains(after, "shop-db,") {
			t.Fatalf("the update has restarted a service: %s, then %s", before, after)
		}

		says(t, run.rollsBack(config(3), failedMigration), "All services run as before")
		const sound = "select sum(amount), count(*) = (select count(id) from (select id from accounts order by id) by_index) from accounts"
		if got := sql("set enable_sort = off; " + sound); !strings.HasSuffix(got, "0|t") {
			t.Fatalf("after rollback %d, the sum of the accounts and the check of their index are %s", round+1, got)
		}
	}
	stop()
	clients.Wait()

	lost := onlyInFirst(acknowledged, strings.Fields(sql("select n from rows")))
	transfers := sql("select count(*) / 2 from accounts")
	t.Logf("%d updates and %[1]d rollbacks: %d of %d rows are lost, beside %s transfers", rounds, len(lost), len(acknowledged), transfers)
	if len(lost) > 0 || len(acknowledged) == 0 {
		t.Errorf("the rows %v are lost", lost)
	}
	run.destroy()
}

// savingCache writes to its root disk when it stops, as Redis does.
const savingCache = `image: probe, entrypoint: [sh, -c, "trap 'echo failed >>/jobs; exit' TERM; while :; do sleep 1 & wait; done"]`

func TestOfficialRollbackIsTrueForCachesUnloggedTablesAndOtherStacks(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	sharesDatabase := strings.NewReplacer("image: probe", savingCache, "29432", "29433", "configs: [hba]", "configs: [hba]\n    networks: [default, data]")
	run.file("shop/compose.yaml", sharesDatabase.Replace(besideFile)+"networks: {data: {name: data}}")
	run.file("other/compose.yaml", `networks: {default: {name: data}}
services: {app: {image: "example/service:${TAG}", restart: always, environment: {STANDIN_FAILS: 1, DB_HOST: db}}}`)
	config := func(shop, other int) string {
		const tag = "variables = { TAG = %d }"
		return s.provider() + stack("shop", fmt.Sprintf(tag, shop)) + stack("other", fmt.Sprintf(tag, other))
	}
	run.apply(config(1, 1))
	s.inside("shop-db", `psql -U postgres -c "create unlogged table rows as select generate_series(1, 100)"`)
	s.inside("shop-cache", "echo old >/jobs")

	says(t, run.rollsBack(config(3, 1), failedMigration), "has reset shop-cache")
	if got := s.shows("shop-db", `psql -U postgres -Atc "select count(*) from rows"`); got != "100" {
		t.Errorf("the unlogged table has %s of 100 rows", got)
	}
	if err := s.holds("shop-cache", "/jobs", "old"); err != nil {
		t.Error(err)
	}
	if got := strings.TrimSpace(s.incus("list", "shop-cache", "--format", "csv", "--columns", "S")); got != "0" {
		t.Errorf("the cache has %s snapshots", got)
	}

	says(t, run.fails(config(1, 3)), "the database of another stack", `rollout = { unrestored = ["shop/db"] }`)
	run.write(config(1, 1))
	run.destroy()
}
