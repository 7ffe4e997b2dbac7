//go:build lab

package acceptance_test

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// galeraTest is the example of the App type galera, with a client that writes through the proxy.
type galeraTest struct {
	*stage
	run      *cli
	writer   *writer
	old, new string // configurations with two patch releases
}

func newGaleraTest(t *testing.T) *galeraTest {
	t.Helper()
	example, err := os.ReadFile("../../../examples/apps/galera/main.tf")
	if err != nil {
		t.Fatal(err)
	}
	s := newStage(t, "galera/bookworm", "galera/bookworm-security", "haproxy/bookworm")
	g := &galeraTest{stage: s, run: s.cli()}
	g.old = s.provider() + strings.NewReplacer(
		"203.0.113.7", s.listen, "haproxy:3.0.11", "haproxy/bookworm", `"source"`, `"roundrobin"`,
		"{ mariadb =", `{ cluster_name = "shop", mariadb =`,
		`"mariadb:10.11.18"`, `"galera/bookworm"
  version = "10.11.18"
  rollout = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "2s" }`,
	).Replace(firstBlocks.ReplaceAllString(string(example), ""))
	g.new = strings.NewReplacer("galera/bookworm", "galera/bookworm-security", "10.11.18", "10.11.19").Replace(g.old)
	t.Cleanup(func() {
		if t.Failed() {
			for _, name := range g.members() {
				t.Logf("%s:\n%s", name, s.incus("exec", name, "--", "tail", "-n", "60", "/var/log/mariadb.log"))
			}
		}
	})
	g.run.apply(g.old)
	s.incus("exec", "db-0-g0", "--", "mariadb", "-e", "create database app")
	g.writer = startWriter(t, mariaDB(s.listen))
	return g
}

// members returns the running instances of the database, by address.
func (g *galeraTest) members() map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(g.incus("list", "--format", "csv", "--columns", "n4", "^db-")) {
		if name, address, _ := strings.Cut(strings.Fields(line)[0], ","); address != "" {
			all[address] = name
		}
	}
	return all
}

// names returns the running instances, sorted by address. If all have the same data, the first one bootstraps the cluster.
func (g *galeraTest) names() (names []string) {
	members := g.members()
	for _, address := range slices.Sorted(maps.Keys(members)) {
		names = append(names, members[address])
	}
	return names
}

// serving counts the members that answer a query.
func (g *galeraTest) serving() (n int) {
	for address := range g.members() {
		if _, err := query(g.t.Context(), mariaDB(address), "select max(n) from numbers"); err == nil {
			n++
		}
	}
	return n
}

func (g *galeraTest) await(what string, done func() bool) {
	g.t.Helper()
	for start := time.Now(); !done(); time.Sleep(time.Second) {
		if time.Since(start) > 5*time.Minute {
			g.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// writes waits until the given number of members answer queries and new rows are acknowledged.
func (g *galeraTest) writes(after string, members int) {
	g.t.Helper()
	rows := func() int {
		g.writer.mu.Lock()
		defer g.writer.mu.Unlock()
		return len(g.writer.acknowledged)
	}
	before := rows()
	g.await("writes after "+after, func() bool { return rows() > before+20 && g.serving() == members })
	g.t.Logf("%s: longest gap between two acknowledged rows %.2f s", after, g.writer.reset().Seconds())
}

// begin starts an apply.
func (g *galeraTest) begin(config string) <-chan terraform.Output {
	g.run.write(config)
	applied := make(chan terraform.Output, 1)
	go func() {
		out, err := g.run.w.Apply(g.t.Context())
		if err != nil {
			out.Code, out.Text = -1, out.Text+err.Error()
		}
		applied <- out
	}()
	return applied
}

func (g *galeraTest) planSays(code int, text string) {
	g.t.Helper()
	out, err := g.run.w.Plan(g.t.Context())
	if !words(text).MatchString(g.run.expect(code, out, err)) {
		g.t.Errorf("the plan does not contain %q:\n%s", text, out.Text)
	}
	if _, warning, found := strings.Cut(out.Text, "Cluster members are down"); found {
		g.t.Log(warning)
	}
}

func TestLabGaleraLosesNoRowInAnUpdateOrAnOutage(t *testing.T) {
	g := newGaleraTest(t)
	g.run.write(strings.ReplaceAll(g.new, "10.11.19", "11.8.3"))
	g.planSays(1, "one after the other: 11.4, 11.8")
	if out := g.run.fails(strings.Replace(g.old, `"shop"`, `"store"`, 1)); !words(`set params.cluster_name to "shop"`).MatchString(out) {
		t.Errorf("the error does not ask for the old name:\n%s", out)
	}

	applied := g.begin(g.new)
	for ; len(applied) == 0; time.Sleep(time.Second) {
		if n := g.serving(); n < 3 {
			t.Errorf("only %d members serve during the update", n)
		}
	}
	g.run.expect(0, <-applied, nil)
	g.writes("the update", 3)

	// Only the last member gets the latest rows.
	names := g.names()
	g.incus("stop", "--force", names[0])
	g.writes("one member killed", 2)
	g.incus("stop", names[1])
	g.writes("another member stopped", 1)
	g.planSays(2, "The cluster still runs on "+names[2])
	g.incus("stop", "--force", names[2])
	g.planSays(2, fmt.Sprintf("starts the cluster: %s or %s or %s.", names[1], names[0], names[2]))
	g.run.apply("")
	t.Log(g.incus("exec", names[2], "--", "cat", "/run/homelab-ops/galera/bootstrapped")) // fails if another member has bootstrapped
	g.writes("the recovery", 3)
	g.run.settled()
	g.writer.check(t, "after the update and the recovery")
}

func TestTortureGaleraLosesNoRow(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){"members fail": galeraMembersFail, "the server fails": serverFaultsWithGaleraAndKubernetes})
}

func galeraMembersFail(t *testing.T) {
	g := newGaleraTest(t)
	applied := g.begin(g.new)
	g.await("the candidate", func() bool { return g.serving() == 4 })
	g.incus("stop", "--force", "db-2-g0")
	failure := errorText(g.run.expect(1, <-applied, nil))
	t.Log(failure)
	says(t, failure, "db-2-g0") // the words around it depend on the step that misses the member
	g.run.apply("")
	g.writes("a member killed during the update", 3)

	names := g.names()
	g.proxyAvoids(names[0])

	// After clean stops, the plan knows which member has the latest rows.
	g.incus("stop", names[0])
	g.incus("stop", names[2])
	g.writes("two members stopped", 1)
	g.incus("stop", names[1])
	g.planSays(2, "starts the cluster: "+names[1]+".")
	g.run.apply("")
	t.Log(g.incus("exec", names[1], "--", "cat", "/run/homelab-ops/galera/bootstrapped"))
	g.writes("all members stopped", 3)

	for _, fault := range []struct {
		name, command string
		members       int
		apply         bool
	}{
		{"all members killed", "stop --force", 3, true},
		{"a power failure", "restart --force", 3, false},
		{"a reboot", "restart", 3, false},
		{"a lost quorum", "restart --force", 2, false},
		{"two members deleted", "delete --force", 2, true},
	} {
		g.incus(append(strings.Fields(fault.command), g.names()[:fault.members]...)...)
		if fault.apply {
			g.run.apply("")
		}
		g.writes(fault.name, 3)
	}
	g.run.destroy()
	g.run.apply("")
	g.writes("a new App on the old volumes", 3)
	g.run.apply(strings.Replace(g.new, "replicas = 3", "replicas = 1", 1))
	g.writes("two replicas removed", 1)
	g.run.settled()
	g.writer.check(t, "after all faults")
}

// proxyAvoids checks that a member gets no clients while it reports that it isn't synced, although its port is open.
func (g *galeraTest) proxyAvoids(name string) {
	g.t.Helper()
	used := func() bool {
		for range 6 {
			if rows, err := query(g.t.Context(), mariaDB(g.listen), "select @@hostname"); err != nil || string(rows[0][0]) == name {
				return true
			}
		}
		return false
	}
	// A member is in the Joined state too briefly to test, so fake it: pause the service script and edit its state file.
	g.incus("exec", name, "--", "sh", "-c", "kill -STOP $(cat /run/service.pid) && sleep 1 && sed -i s/Synced/Joined/ /run/homelab-ops/galera/state")
	g.await("the proxy to avoid "+name, func() bool { return !used() && g.serving() == 3 })
	g.incus("exec", name, "--", "sh", "-c", "kill -CONT $(cat /run/service.pid)")
	g.await("the proxy to use "+name, used)
}

func mariaDB(address string) string { return "root:change-me@tcp(" + address + ")/app?timeout=2s" }

func isMariaDB(dsn string) bool { return strings.Contains(dsn, "@tcp(") }

// insertMariaDB writes one row over a new connection, so that all members get writes.
func (w *writer) insertMariaDB(ctx context.Context, n *int) error {
	*n++
	_, err := query(ctx, w.dsn, fmt.Sprintf("insert into numbers values (%d)", *n))
	if err == nil {
		w.acknowledge(*n)
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// queryMariaDB runs a statement that returns at most one column.
func queryMariaDB(ctx context.Context, dsn, statement string) (all [][][]byte, err error) {
	config, err := mysql.ParseDSN(dsn)
	if err != nil {
		return nil, err
	}
	config.Logger = &mysql.NopLogger{}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	defer func() { _ = db.Close() }()
	rows, err := db.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		var value []byte
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		all = append(all, [][]byte{value})
	}
	return all, rows.Err()
}
