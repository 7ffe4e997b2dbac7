//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// earlierDatabases has the Apps whose generated files have changed since the latest release. Its arguments are those that all of them get, and an address.
const earlierDatabases = `
resource "homelabops_app" "dcs" {
  name     = "dcs"
  type     = "etcd"
  image    = "quay.io/coreos/etcd:v3.5.16"
  replicas = 3
  network  = homelabops_network.apps.name
}

resource "homelabops_app" "pg" {
  name       = "pg"
  type       = "postgres"
  image      = "` + sitePostgres + `"
  replicas   = 3
  network    = homelabops_network.apps.name
  upstreams  = { dcs = { app = homelabops_app.dcs.id } }
  volumes    = { data = { path = "/var/lib/postgresql/data", size = "2GiB" } }
  secrets_wo = { superuser = "super-6f1d", replication = "replication-6f1d" }

  secrets_wo_version = 1

  rollout    = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
  %[1]s
}

resource "homelabops_app" "metrics" {
  name     = "metrics"
  type     = "prometheus"
  image    = "prom/prometheus:v3.5.0"
  replicas = 1
  params   = { config = "global: { scrape_interval: 15s }" }
  volumes  = { data = { path = "/prometheus", local = true, local_reason = "one replica" } }
}

resource "homelabops_app" "edge" {
  name      = "edge"
  type      = "haproxy"
  image     = "haproxy/3.0.11"
  replicas  = 2
  network   = homelabops_network.apps.name
  upstreams = { db = { app = homelabops_app.db.id } }
  params    = { frontends = [{ name = "db", port = 3306, mode = "tcp", upstream = "db", check = { type = "galera" } }] }
  devices   = { eth1 = { type = "nic", nictype = "macvlan", parent = "eth0", name = "eth1" } }
  endpoint  = { listen_address = %[2]q, ports = [{ listen = 3306 }], vrrp = { router_id = 61, prefix_length = 24, interface = "eth1" } }
  %[1]s
}
`

func TestOfficialUpgradeWithReplicatedDatabases(t *testing.T) {
	t.Parallel()
	s := storeScene{newOrdinaryScene(t, "postgres/trixie", "haproxy/trixie"), replicatedStores["galera"], "galera"}
	built, err := terraform.Earlier(t.Context(), "../../..", recording.Latest)
	s.do(err)
	earlier, now := &cli{t: t, w: built.In(s.w.Dir)}, &cli{t: t, w: s.w}
	config := func(more string) string {
		return s.block() + `resource "homelabops_network" "apps" { name = "hl-apps" }` + "\n" + s.app("db", 3, more) +
			fmt.Sprintf(earlierDatabases, more, s.LANAddress(0))
	}
	earlier.apply(config(""))
	s.put("db", "before")
	o := newOperator(s.scene, now)

	t.Log("only the instances of Galera, Prometheus and the floating address are replaced")
	const filesAndFlags = "incus exec metrics -- sh -c 'ls /prometheus; cat /proc/[0-9]*/cmdline'"
	says(t, o.types("incus exec metrics -- touch /prometheus/kept; "+filesAndFlags), "web.enable-lifecycle")
	instances := s.list("list", "^(pg|dcs)-", "--columns", "n")
	says(t, o.types("terraform apply"), "db-0-g1", "edge-0-g1")
	says(t, o.types("homelabops status"), "sync standby", "synced", "follower")
	if after := s.list("list", "^(pg|dcs)-", "--columns", "n"); after != instances {
		t.Errorf("the instances were %s, and are %s", instances, after)
	}

	if out := o.types(filesAndFlags); strings.Contains(out, "web.enable-lifecycle") || !strings.Contains(out, "kept") {
		t.Errorf("want Prometheus with its data and without the lifecycle API, got %s", out)
	}

	s.has("db", 3, "before")
	if status := o.types("homelabops status"); strings.Contains(status, "PROBLEM") || strings.Contains(status, "unknown") {
		t.Errorf("status says:\n%s", status)
	}
}
