//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// database is the example module postgres-ha, applied with the real CLI.
type database struct {
	t      *testing.T
	w      *terraform.Workspace
	server interface {
		Incus(ctx context.Context, arguments ...string) (string, error)
	}
	project  string
	provider string // provider block
	address  string // of the proxies
	endpoint string // argument of the module
	more     string // further lines of the module
	downtime bool   // rollout.allow_downtime
	reindex  bool   // rollout.allow_reindex
}

var databaseImages = []string{"etcd/bookworm", "etcd/trixie", "postgres/bookworm", "postgres/bookworm-security", "haproxy/bookworm", "haproxy/trixie"}

// newDatabase returns the module on one server, with a network forward as its endpoint.
func newDatabase(t *testing.T, moreImages ...string) *database {
	t.Helper()
	s := newStage(t, slices.Concat(databaseImages, moreImages)...)
	w, err := builtProvider()
	if err != nil {
		t.Fatal(err)
	}
	return (&database{
		t: t, w: w.In(t.TempDir()),
		server: s, project: s.project, provider: s.provider(),
		address: s.listen, endpoint: fmt.Sprintf("{ listen_address = %q }", s.listen),
	}).cleaned()
}

// newClusterDatabase returns the module on an ordinary cluster, with a VRRP address on the LAN.
func newClusterDatabase(t *testing.T) *database {
	t.Helper()
	s := newOrdinaryScene(t, "etcd/bookworm", "etcd/trixie", "haproxy/trixie", "postgres/bookworm", "postgres/bookworm-security", "postgres/trixie")
	address := s.LANAddress(0).String()
	return (&database{
		t: t, w: s.w, server: s.Cluster, project: s.project, provider: s.block() + `resource "homelabops_network" "site" { name = "site" }`,
		address: address, more: "network = homelabops_network.site.name",
		endpoint: fmt.Sprintf("{ listen_address = %q, vrrp = { router_id = 61, prefix_length = 24, parent = %q } }", address, lab.LANInterface),
	}).cleaned()
}

// cleaned destroys all resources of the module at the end of the test.
func (d *database) cleaned() *database {
	d.t.Cleanup(func() {
		if out, err := d.w.Destroy(context.Background()); err != nil || out.Code != 0 {
			d.t.Errorf("destroy: %v\n%s", err, out.Text)
		}
	})
	return d
}

// incus runs the Incus CLI in the database's project.
func (d *database) incus(arguments ...string) string {
	d.t.Helper()
	out, err := d.server.Incus(context.Background(), append(arguments, "--project", d.project)...)
	if err != nil {
		d.t.Fatal(err)
	}
	return out
}

// write writes the configuration with these images of etcd, PostgreSQL and haproxy.
func (d *database) write(etcd, postgres, haproxy string) {
	d.t.Helper()
	module, err := filepath.Abs("../../../examples/modules/postgres-ha")
	if err != nil {
		d.t.Fatal(err)
	}
	text := strings.Replace(d.provider, "provider \"homelabops\" {\n", "provider \"homelabops\" {\n  lock_timeout = \"3m\"\n", 1) + fmt.Sprintf(`
module "pg" {
  source      = %q
  images      = { etcd = %q, postgres = %q, haproxy = %q }
  versions    = { etcd = %q, postgres = %q, haproxy = %q }
  passwords   = { superuser = "super-6f1d", replication = "replication-6f1d", restapi = "restapi-6f1d" }
  volume_size = "4GiB"
  endpoint    = %s
  rollout     = {
    min_healthy_time = "3s", healthy_deadline = "3m", settle_time = "2s", drain_timeout = "5s", allow_downtime = %t, allow_reindex = %t
  }
  %s
}

output "instances" { value = module.pg.instances }
output "writer"  { value = module.pg.writer }
`, module, etcd, postgres, haproxy, versionOf(etcd), versionOf(postgres), versionOf(haproxy), d.endpoint, d.downtime, d.reindex, d.more)
	if err := d.w.Write("main.tf", text); err != nil {
		d.t.Fatal(err)
	}
	if out, err := d.w.Run(d.t.Context(), "get", "-no-color"); err != nil || out.Code != 0 {
		d.t.Fatalf("get the module: %v\n%s", err, out.Text)
	}
}

// versionOf returns the version of the software in an image, such as 3.4.23 for etcd/bookworm.
func versionOf(image string) string {
	return map[string]string{
		"etcd/bookworm": "3.4.23", "etcd/trixie": "3.5.16", "postgres/bookworm": "15.18", "postgres/bookworm-security": "15.20", "postgres/trixie": "17.12",
		"haproxy/bookworm": "2.6.12", "haproxy/trixie": "3.0.11",
	}[image]
}

func (d *database) mustApply(what string) {
	d.t.Helper()
	out, err := d.w.Apply(d.t.Context())
	if err != nil || out.Code != 0 {
		d.t.Fatalf("%s: %v\n%s", what, err, out.Text)
	}
	d.t.Logf("%s: %.0f s", what, out.Took.Seconds())
}

// settled fails unless the plan is empty.
func (d *database) settled(what string) {
	d.t.Helper()
	if out, err := d.w.Plan(d.t.Context()); err != nil || out.Code != 0 {
		d.t.Errorf("%s: the next plan is not empty: %v\n%s", what, err, out.Text)
	}
}

// writer and readers return the connection strings for the two ports of the proxies.
func (d *database) writer() string  { return d.dsn(5432) }
func (d *database) readers() string { return d.dsn(5433) }

func (d *database) dsn(port int) string {
	return fmt.Sprintf("host=%s port=%d user=postgres password=super-6f1d dbname=postgres sslmode=disable connect_timeout=3", d.address, port)
}

// instances returns the instances whose names start with prefix.
func (d *database) instances(prefix string) []string {
	d.t.Helper()
	var all []struct{ Name string }
	if err := json.Unmarshal([]byte(d.incus("list", "--format", "json", "^"+prefix)), &all); err != nil {
		d.t.Fatal(err)
	}
	var names []string
	for _, i := range all {
		names = append(names, i.Name)
	}
	slices.Sort(names)
	return names
}

// leader returns the leader that Patroni reports.
func (d *database) leader() string {
	for _, name := range d.instances("pg-db-") {
		out, err := d.server.Incus(d.t.Context(), "exec", "--project", d.project, name, "--", "sh", "-c", "wget -q -O - http://127.0.0.1:8008/cluster")
		if err != nil {
			continue
		}
		var cluster struct{ Members []struct{ Name, Role string } }
		if json.Unmarshal([]byte(out), &cluster) != nil {
			continue
		}
		for _, m := range cluster.Members {
			if m.Role == "leader" {
				return m.Name
			}
		}
	}
	return ""
}

func TestTorturePostgresLosesNothing(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){"updates": moduleIsUpdatedDuringWrites, "kills": leaderAndProviderAreKilled})
}

// moduleIsUpdatedDuringWrites updates each App of the module while a client writes numbered rows.
func moduleIsUpdatedDuringWrites(t *testing.T) {
	d := newDatabase(t)
	d.write("etcd/bookworm", "postgres/bookworm", "haproxy/bookworm")
	d.mustApply("etcd ×3, PostgreSQL ×3, haproxy ×2 created")
	d.settled("after the creation")
	w := startWriter(t, d.writer())

	d.write("etcd/bookworm", "postgres/bookworm-security", "haproxy/bookworm")
	d.mustApply("PostgreSQL 15.18 → 15.20 on all replicas")
	t.Logf("PostgreSQL: longest gap between two acknowledged rows %.2f s", w.reset().Seconds())
	d.settled("after PostgreSQL's rollout")

	d.write("etcd/trixie", "postgres/bookworm-security", "haproxy/bookworm")
	d.mustApply("etcd 3.4 → 3.5 on all replicas")
	t.Logf("etcd: longest gap between two acknowledged rows %.2f s", w.reset().Seconds())

	d.write("etcd/trixie", "postgres/bookworm-security", "haproxy/trixie")
	d.mustApply("haproxy 2.6 → 3.0 on all replicas")
	t.Logf("haproxy: longest gap between two acknowledged rows %.2f s", w.reset().Seconds())
	d.settled("after all rollouts")
	w.check(t, "after the update of all three Apps")
}

// TestOfficialClusterDatabaseIsUpgradedAlone updates only PostgreSQL on a cluster. The plan does not contain the proxies, but they must connect to the new
// instances.
func TestOfficialClusterDatabaseIsUpgradedAlone(t *testing.T) {
	t.Parallel()
	d := newClusterDatabase(t)
	d.write("etcd/bookworm", "postgres/bookworm", "haproxy/trixie")
	d.mustApply("etcd ×3, PostgreSQL ×3, haproxy ×2 created on three nodes")
	d.settled("after the creation")
	proxies := d.instances("pg-proxy-")
	w, r := startWriter(t, d.writer()), startReader(t, d.readers())

	d.write("etcd/trixie", "postgres/bookworm", "haproxy/trixie")
	d.mustApply("etcd 3.4 → 3.5 on all replicas")

	d.write("etcd/trixie", "postgres/trixie", "haproxy/trixie")
	if out, err := d.w.Plan(t.Context()); err != nil || out.Code != 1 || !words("15.18 → 17.12").MatchString(out.Text) || !words("rollout.allow_downtime = true").MatchString(out.Text) {
		t.Errorf("the plan of another major version: %v, code %d\n%s", err, out.Code, out.Text)
	}

	d.write("etcd/trixie", "postgres/bookworm-security", "haproxy/trixie")
	if got := (&scene{t: t, w: d.w}).changes(); !slices.Equal(got, []string{"db ~0", "db ~1", "db ~2"}) {
		t.Errorf("the plan changes %q, want only the three replicas of the database", got)
	}
	d.mustApply("PostgreSQL 15.18 → 15.20 on all replicas")
	t.Logf("PostgreSQL: longest gap between two acknowledged rows %.2f s", w.reset().Seconds())
	d.settled("after PostgreSQL's rollout")
	if now := d.instances("pg-proxy-"); !slices.Equal(now, proxies) {
		t.Errorf("the proxies are %v, were %v", now, proxies)
	}
	r.check(t)

	d.more += "\npostgresql = { max_connections = 80 }" // a standby refuses a value below that of its primary
	d.write("etcd/trixie", "postgres/bookworm-security", "haproxy/trixie")
	d.mustApply("max_connections 100 → 80")
	for _, name := range d.instances("pg-db-") {
		out, err := d.server.Incus(t.Context(), "exec", "--project", d.project, name, "--env", "PGPASSWORD=super-6f1d", "--",
			"psql", "-h", "127.0.0.1", "-U", "postgres", "-XAtc", "select setting, pending_restart from pg_settings where name = 'max_connections'")
		if err != nil || strings.TrimSpace(out) != "80|f" {
			t.Errorf("%s has max_connections and pending_restart %q, want 80|f: %v", name, out, err)
		}
	}
	w.check(t, "after the updates on the cluster")
}

// leaderAndProviderAreKilled kills the leader during a rollout, and the provider during another one.
func leaderAndProviderAreKilled(t *testing.T) {
	d := newDatabase(t)
	d.write("etcd/trixie", "postgres/bookworm", "haproxy/trixie")
	d.mustApply("created")
	w := startWriter(t, d.writer())

	d.write("etcd/trixie", "postgres/bookworm-security", "haproxy/trixie")
	applied := make(chan terraform.Output, 1)
	go func() {
		out, _ := d.w.Apply(context.Background())
		applied <- out
	}()
	first := d.candidate()
	leader := d.leader()
	t.Logf("killing the leader %s while %s is the candidate", leader, first)
	d.incus("stop", "--force", leader)
	out := <-applied
	t.Logf("after the leader was killed, the apply ended with exit code %d after %.0f s: %s", out.Code, out.Took.Seconds(), errorText(out.Text))
	d.mustApply("the next apply after the leader was killed")
	d.settled("after the next apply")
	t.Logf("leader killed: longest gap between two acknowledged rows %.2f s", w.reset().Seconds())

	d.write("etcd/trixie", "postgres/bookworm", "haproxy/trixie") // downgrade within the major version
	cmd := d.w.Command(context.Background(), "apply", "-auto-approve", "-input=false", "-no-color")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the CLI and its provider
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	second := d.candidate()
	time.Sleep(5 * time.Second) // until the candidate has joined, but is not promoted yet
	if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	t.Logf("killed the provider while %s was the candidate", second)
	d.mustApply("the next apply after the provider was killed")
	d.settled("after the next apply")
	t.Logf("provider killed: longest gap between two acknowledged rows %.2f s", w.reset().Seconds())
	w.check(t, "after leader and provider were killed")
}

// candidate waits until a replica has two instances, and returns the new instance.
func (d *database) candidate() string {
	d.t.Helper()
	for start := time.Now(); time.Since(start) < 3*time.Minute; time.Sleep(200 * time.Millisecond) {
		names := d.instances("pg-db-")
		for n := 1; n < len(names); n++ {
			if replica, _, _ := strings.Cut(strings.TrimPrefix(names[n], "pg-db-"), "-"); strings.HasPrefix(names[n-1], "pg-db-"+replica+"-") {
				return names[n]
			}
		}
	}
	d.t.Fatal("no candidate was created within 3 minutes")
	return ""
}

func errorText(text string) string {
	if at := strings.LastIndex(text, "Error: "); at >= 0 {
		return text[at:min(len(text), at+600)]
	}
	return "no error"
}
