//go:build lab

package bench

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// upgradeFile has a database, and one for the upgrade by hand.
const upgradeFile = `configs: {hba: {content: "local all all trust\nhost all all all trust\n"}}
x-postgres: &postgres
  restart: always
  environment: {POSTGRES_PASSWORD: secret}
  command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba]
  configs: [hba]
  healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, retries: 60}
services:
  db: {<<: *postgres, image: "postgres:${TAG}", ports: ["5432:5432"], volumes: [db:/var/lib/postgresql/data]}
  byhand: {<<: *postgres, image: "postgres:17.6", volumes: [byhand:/var/lib/postgresql/data]}
volumes: {db: , byhand: }
`

// eightTables have 1 GB together with their indexes.
const eightTables = `for n in 1 2 3 4 5 6 7 8; do psql -q -U postgres -c "create table t$n as select n, md5(n::text) as name, ` +
	`repeat(md5(n::text), 8) as content from generate_series(1, 340000) n; alter table t$n add primary key (n); create index on t$n (name)"; done
psql -q -U postgres -c checkpoint`

// BenchmarkDataStackUpgrade takes 1 GB in a stack from PostgreSQL 15 to 17.
func BenchmarkDataStackUpgrade(b *testing.B) {
	r := newRig(b)
	r.must(r.Write("compose.yaml", upgradeFile))
	apply := func(name, tag string) string {
		r.must(r.Write("main.tf", fmt.Sprintf(`resource "homelabops_stack" "shop" {
  name      = %q
  files     = ["compose.yaml"]
  variables = { TAG = %q }
  overrides = { db = { upgrade_to = "17" } }
  rollout   = %s
}
`, name, tag, rollout())))
		return r.run(r.Apply).Text
	}
	shell := func(instance, script string) time.Duration {
		began := time.Now()
		result, err := r.client.ExecInstance(b.Context(), instance, incus.ExecPost{Command: []string{"bash", "-eo", "pipefail", "-c", script}})
		if err != nil || result.ExitCode != 0 {
			b.Fatalf("%s: %v %s", script, err, result.Stderr)
		}
		return time.Since(began)
	}
	answers := func() bool {
		ctx, stop := context.WithTimeout(b.Context(), time.Second)
		defer stop()
		return query(ctx, r.lab.Record().Subnet.Gateway().String(), "select 1") == nil
	}

	for pair := range dataPairs {
		name := fmt.Sprint("shop", pair) // with new volumes
		apply(name, "15.14")
		shell(name+"-db", eightTables)

		byHand := shell(name+"-byhand", "pg_dumpall -h db -U postgres | psql -q -U postgres")
		shell(name+"-byhand", "psql -q -U postgres -c checkpoint")
		var output string
		down := r.downtime(answers, func() { output = apply(name, "17.6") })

		const what = "a stack's major upgrade of 1 GB"
		compare("downtime of "+what+", compared with pg_dumpall and psql", 1, down, byHand).section = stackUpgrade
		r.compareEstimate(what, output, down)
		r.run(r.Destroy)
		for _, volume := range []string{"-db", "-byhand"} { // the pool is too small for those of all pairs
			r.must(r.client.DeleteStoragePoolVolume(b.Context(), r.lab.Pool(), name+volume))
		}
	}
}
