//go:build lab

package bench

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// postgres configures a database with Patroni if it has several replicas, and else with the official image.
func (r *rig) postgres(listen string, replicas int, upgraded bool) {
	image := map[bool]string{false: `image = "postgres:15.14"`, true: `image = "postgres:17.6"`}[upgraded]
	if replicas > 1 {
		release := map[bool][2]string{false: {"bookworm", "15.18"}, true: {"trixie", "17.12"}}[upgraded]
		image = fmt.Sprintf("image = \"postgres/%s\"\nversion = %q\nupstreams = { dcs = { app = homelabops_app.dcs[0].id } }", release[0], release[1])
	}
	r.must(r.Write("main.tf", fmt.Sprintf(`resource "homelabops_app" "dcs" {
  count    = %[1]d > 1 ? 1 : 0
  name     = "dcs"
  type     = "etcd"
  image    = "etcd/trixie"
  replicas = 1
  rollout  = %[2]s
}

resource "homelabops_app" "db" {
  name     = "db"
  type     = "postgres"
  replicas = %[1]d
  volumes  = { data = { path = "/var/lib/postgresql/data", retain = false } }
  endpoint = { listen_address = %[3]q, ports = [{ listen = 5432 }] }
  rollout  = %[2]s
  %[4]s

  secrets_wo         = { superuser = "secret", replication = "secret2" }
  secrets_wo_version = 1
}
`, replicas, rollout("allow_downtime = true"), listen, image)))
}

func query(ctx context.Context, listen, statement string) error {
	connecting, stop := context.WithTimeout(ctx, 200*time.Millisecond)
	defer stop()
	c, err := pgconn.Connect(connecting, "user=postgres password=secret sslmode=disable host="+listen)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(ctx) }()
	_, err = c.Exec(ctx, statement).ReadAll()
	return err
}

// oneGigabyte fills a table.
const oneGigabyte = "create table filler as select n, repeat('x', 1900) as content from generate_series(1, 490000) n; alter table filler add primary key (n)"

// restartDatabase stops all replicas at the same time, and then starts them.
func (r *rig) restartDatabase() {
	all, err := r.client.GetInstances(r.b.Context(), incus.InstancesFilter{NoState: true})
	r.must(err)
	for _, action := range []string{"stop", "start"} {
		var operations []incus.Operation
		for _, i := range all {
			if i.Config[app.KeyApp] == "db" {
				op, err := r.client.UpdateInstanceState(r.b.Context(), i.Name, incus.InstanceStatePut{Action: action, Timeout: 120})
				r.must(err)
				operations = append(operations, op)
			}
		}
		for _, op := range operations {
			r.must(op.Wait(r.b.Context()))
		}
	}
}

var lastUpgrade = regexp.MustCompile(`(?s).*pg_upgrade took ([0-9.]+s)`)

// BenchmarkDataPostgres upgrades 1 GB from PostgreSQL 15 to 17.
func BenchmarkDataPostgres(b *testing.B) {
	for _, replicas := range []int{1, 3} {
		b.Run(fmt.Sprint(replicas), func(b *testing.B) {
			for range dataPairs {
				r := newRig(b) // a project remembers the last version of an App with upstreams, and would refuse the older one
				for _, image := range []string{"etcd/trixie", "postgres/bookworm", "postgres/trixie"} {
					r.lab.Image(b, image)
				}
				r.Env = []string{"TF_LOG_PROVIDER=INFO"}
				r.compareUpgrade(r.lab.ForwardAddress(b), replicas)
			}
		})
	}
}

func (r *rig) compareUpgrade(listen string, replicas int) {
	r.postgres(listen, replicas, false)
	r.run(r.Apply)
	up := func() bool {
		ctx, stop := context.WithTimeout(r.b.Context(), time.Second)
		defer stop()
		return query(ctx, listen, "select 1") == nil
	}
	r.must(query(r.b.Context(), listen, oneGigabyte))
	r.must(query(r.b.Context(), listen, "checkpoint"))
	r.postgres(listen, replicas, true)
	var output string
	down := r.downtime(up, func() { output = r.run(r.Apply).Text })
	restart := r.downtime(up, r.restartDatabase) // last, because a cluster answers before it has elected a primary again
	found := lastUpgrade.FindStringSubmatch(output)
	if found == nil {
		r.b.Fatalf("the log lacks the time of pg_upgrade:\n%s", output)
	}
	upgrade, err := time.ParseDuration(found[1])
	r.must(err)
	compare(fmt.Sprintf("downtime of a major upgrade of 1 GB, replicas = %d", replicas), 1.5, down, restart+upgrade+gate).section = appUpgrade
	record(fmt.Sprintf("pg_upgrade alone, replicas = %d", replicas), " s", 0, upgrade.Seconds())
	r.run(r.Destroy)
}
