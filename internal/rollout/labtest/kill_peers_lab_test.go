//go:build lab

package labtest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/etcd"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/galera"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// clusterApp returns an App whose three replicas form a cluster and have volumes. Each update applies the next set of parameters.
func clusterApp(t *testing.T, l *lab.Lab, of renderer.Renderer, a renderer.App, params ...map[string]any) *testApp {
	t.Helper()
	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket(), Project: l.Project(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	a.Type, a.Replicas, a.Profiles = of.Type().Name, 3, []string{"default"}
	b := &bench{lab: l, client: client, desired: plan.Request{DesiredState: plan.DesiredState{
		App: a, Replicas: app.Replicas{Count: 3},
		Rollout: plan.Policy{HealthyDeadline: 2 * time.Minute},
		Health:  plan.HealthChecks{Timeout: 5 * time.Second},
	}}}
	p := newTestApp(t, b, l.Socket(), 3)
	p.pools, p.volumes = []string{l.Pool()}, 3
	t.Cleanup(func() { p.logs(t) })
	turn := 0
	p.next = func(t *testing.T, _ int) (killed, then work) {
		turn = (turn + 1) % len(params)
		p.desired.App.Params = validParams(t, of, params[turn])
		w := work{Desired: rollouttest.ToUpdateFrom(p.at, p.desired)}
		return w, w
	}
	p.desired.App.Params = validParams(t, of, params[0])
	return p
}

// inMemberSteps returns the points at which the membership of a cluster changes, for the replicas that are replaced as the nth.
func inMemberSteps(nth ...int) (points []killPoint) {
	for _, n := range nth {
		points = append(points, inSteps(n, plan.JoinCluster, plan.Promote, plan.RemoveOldMember, plan.DeleteOld)...)
	}
	return points
}

// validParams returns the parameters of an App type with their defaults, and ends the test if they are invalid.
func validParams(t *testing.T, of renderer.Renderer, params map[string]any) renderer.Params {
	t.Helper()
	all, problems := renderer.CheckParams(of.Type().Params, params)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	return all
}

func (p *testApp) running(t *testing.T) []*inventory.Instance {
	t.Helper()
	o, err := p.Observe(t.Context(), p.desired.App.Name, inventory.App{})
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(o.Instances(), func(i *inventory.Instance) bool { return !i.Running() })
}

// logs prints the logs in all instances if the test has failed.
func (p *testApp) logs(t *testing.T) {
	if !t.Failed() {
		return
	}
	list, err := p.client.GetInstances(context.Background(), incus.InstancesFilter{})
	if err != nil {
		t.Log(err)
	}
	for _, i := range list {
		result, err := p.client.ExecInstance(context.Background(), i.Name, incus.ExecPost{Command: []string{"sh", "-c", "tail -n 40 /var/log/*.log"}})
		t.Logf("%s (%s): %v\n%s", i.Name, i.Status, err, result.Stdout)
	}
}

// tryExec runs a command inside an instance. It returns the output and, if the command fails, an error.
func (p *testApp) tryExec(t *testing.T, instance, command string) (string, error) {
	t.Helper()
	result, err := p.client.ExecInstance(t.Context(), instance, incus.ExecPost{Command: []string{"sh", "-c", command}})
	if err == nil && result.ExitCode != 0 {
		err = fmt.Errorf("%s", result.Stderr)
	}
	return strings.TrimSpace(string(result.Stdout)), err
}

// TestTortureKilledRolloutOfAQuorumConverges kills the rollout of three etcd members. The cluster must always keep its quorum and
// its data, and at most one membership change may be incomplete.
func TestTortureKilledRolloutOfAQuorumConverges(t *testing.T) {
	killTable{strategy: "quorum", points: inMemberSteps(0, 2), sample: 2, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		p := clusterApp(t, l, etcd.Renderer{}, renderer.App{AppSpec: renderer.AppSpec{
			Name: "dcs", Image: l.Image(t, "etcd/trixie"), Version: "3.5.16", Volumes: []renderer.Volume{{Name: "data", Path: etcd.DataPath, Discard: true}},
		}}, map[string]any{"auto_compaction": "1h"}, map[string]any{"auto_compaction": "2h"})
		p.make(t)
		p.sh(t, "dcs-0-g0", "etcdctl put who 'was here'")
		p.checkKilled = p.checkQuorum
		p.checkConverged = func(t *testing.T) []string {
			var names []string
			for _, i := range p.running(t) {
				names = append(names, i.Name)
			}
			list, who := p.sh(t, names[0], "etcdctl member list"), p.sh(t, names[0], "etcdctl get who --print-value-only")
			var faults []string
			if fault := memberFault(list, names); fault != "" {
				faults = append(faults, fault+":\n"+list)
			}
			if who != "was here" {
				faults = append(faults, fmt.Sprintf("the stored value is %q, want \"was here\"", who))
			}
			return faults
		}
		return p
	}}.run(t)
}

// checkQuorum returns a fault if etcd doesn't answer, or is more than one membership change away from three voters.
func (p *testApp) checkQuorum(t *testing.T) []string {
	t.Helper()
	var last []string
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		last = nil
		for _, i := range p.running(t) {
			who, err := p.tryExec(t, i.Name, "etcdctl get who --print-value-only")
			list, _ := p.tryExec(t, i.Name, "etcdctl member list")
			if err != nil || who != "was here" {
				last = append(last, fmt.Sprintf("after the kill, %s answered %q, %v", i.Name, who, err))
				continue // may not have joined yet
			}
			voters, others := 0, 0
			for line := range strings.Lines(list) {
				if strings.Contains(line, ", started, ") && strings.HasSuffix(strings.TrimSpace(line), ", false") {
					voters++
				} else {
					others++
				}
			}
			if voters < 3 || voters > 4 || others > 1 || voters+others > 4 {
				return []string{fmt.Sprintf("after the kill the cluster has %d voters and %d other members:\n%s", voters, others, list)}
			}
			return nil
		}
	}
	return last
}

// memberFault returns an error text if the voters are not exactly the given instances.
func memberFault(list string, names []string) string {
	for _, name := range names {
		if !strings.Contains(list, ", started, "+name+", ") {
			return name + " is not a voter"
		}
	}
	if n := len(strings.Split(list, "\n")); n != len(names) || strings.Contains(list, ", true") {
		return fmt.Sprintf("want %d members and no learner, got %d members", len(names), n)
	}
	return ""
}

// TestTortureKilledGaleraRolloutKeepsEveryRow kills the rollout of three Galera members. Three members must always have all rows.
func TestTortureKilledGaleraRolloutKeepsEveryRow(t *testing.T) {
	killTable{strategy: "quorum-galera", points: inMemberSteps(0, 2), sample: 1, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		p := clusterApp(t, l, galera.Renderer{}, renderer.App{AppSpec: renderer.AppSpec{
			Name: "db", Image: l.Image(t, "galera/bookworm"), Version: "10.11.18",
			Volumes: []renderer.Volume{{Name: "data", Path: "/var/lib/mysql", Discard: true}},
		}, Secrets: map[string]string{"root": "secret"}}, nil, map[string]any{"mariadb": map[string]any{"max_connections": "50"}})
		p.make(t)
		p.sh(t, "db-0-g0", "mariadb -e 'create database d; create table d.t (n serial primary key)'")
		rows := 0
		p.checkKilled = func(t *testing.T) []string {
			var complete []string
			for _, i := range p.running(t) {
				if n, err := p.tryExec(t, i.Name, "mariadb -Ne 'set wsrep_sync_wait = 1; insert into d.t values (); select count(*) from d.t'"); err == nil {
					if rows++; n == fmt.Sprint(rows) {
						complete = append(complete, i.Name)
					}
				}
			}
			if len(complete) < 3 {
				return []string{fmt.Sprintf("only %v accept writes and have all rows", complete)}
			}
			return nil
		}
		p.checkConverged = func(t *testing.T) []string {
			faults := p.checkKilled(t)
			for _, i := range p.running(t) {
				if list := p.sh(t, i.Name, "cat /etc/homelab-ops/galera/members"); strings.Count(list, ",") != 2 {
					faults = append(faults, fmt.Sprintf("%s has the members %q, want three", i.Name, list))
				}
			}
			return faults
		}
		return p
	}}.run(t)
}

// TestTortureKilledSwitchoverKeepsEveryRow kills the rollout of three PostgreSQL replicas. At most one of them may accept writes
// at any time, and no row may be lost.
func TestTortureKilledSwitchoverKeepsEveryRow(t *testing.T) {
	killTable{strategy: "switchover", points: inMemberSteps(0, 2), sample: 2, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		quick := func(buffers string) map[string]any {
			return map[string]any{"ttl": "20s", "loop_wait": "2s", "retry_timeout": "8s", "postgresql": map[string]any{"shared_buffers": buffers}}
		}
		p := clusterApp(t, l, postgres.Renderer{}, renderer.App{AppSpec: renderer.AppSpec{
			Name: "db", Image: l.Image(t, "postgres/trixie"), Version: "17.6", Upstreams: map[string]renderer.Upstream{"dcs": {App: "dcs"}},
			Volumes: []renderer.Volume{{Name: "data", Path: "/var/lib/postgresql/data", Discard: true}},
		}, Secrets: map[string]string{"superuser": "super", "replication": "replication", "restapi": "rest"}}, quick("32MB"), quick("48MB"))
		p.makeDCS(t, l.Image(t, "etcd/trixie"))
		p.make(t)
		writer := func() string {
			who, _ := p.writers(t)
			if len(who) != 1 {
				t.Fatalf("the servers that accept writes are %v, want exactly one", who)
			}
			return who[0]
		}
		rows := 0
		insert := func() {
			rows++
			p.sh(t, writer(), p.psql(fmt.Sprintf("insert into rows values (%d)", rows)))
		}
		p.sh(t, writer(), p.psql("create table rows (n int primary key)"))
		next := p.next
		p.next = func(t *testing.T, turn int) (killed, then work) {
			insert()
			return next(t, turn)
		}
		p.checkKilled = func(t *testing.T) []string {
			if who, said := p.writers(t); len(who) > 1 {
				return []string{"after the kill, several servers accept writes: " + said}
			}
			return nil
		}
		p.checkConverged = func(t *testing.T) []string {
			who, said := p.writers(t)
			if len(who) != 1 {
				return []string{"want exactly one server that accepts writes, got " + said}
			}
			if n := p.sh(t, who[0], p.psql("select count(*) from rows")); n != fmt.Sprint(rows) {
				return []string{fmt.Sprintf("the table has %s rows, want %d", n, rows)}
			}
			return nil
		}
		return p
	}}.run(t)
}

// makeDCS creates the etcd App that Patroni needs.
func (p *testApp) makeDCS(t *testing.T, image string) {
	t.Helper()
	dcs := p.desired
	dcs.App = renderer.App{AppSpec: renderer.AppSpec{
		Name: "dcs", Type: "etcd", Image: image, Version: "3.5.16", Replicas: 1, Profiles: []string{"default"}, Params: validParams(t, etcd.Renderer{}, nil),
	}}
	dcs.Replicas.Count = 1
	if _, err := p.Apply(t.Context(), rollouttest.ToCreate(dcs)); err != nil {
		t.Fatal(err)
	}
}

// psql returns the shell command that sends a query to the instance's own PostgreSQL server.
func (p *testApp) psql(query string) string {
	return fmt.Sprintf("PGPASSWORD=%s psql -XAtq 'host=127.0.0.1 user=postgres dbname=postgres connect_timeout=5' -c '%s'", p.desired.App.Secrets["superuser"], query)
}

// writers returns the instances whose servers accept writes, and the answers of all servers as text.
func (p *testApp) writers(t *testing.T) (who []string, all string) {
	t.Helper()
	for _, i := range p.running(t) {
		recovers, err := p.tryExec(t, i.Name, p.psql("select pg_is_in_recovery()"))
		if err == nil && recovers == "f" {
			who = append(who, i.Name)
		}
		all += fmt.Sprintf("%s: %q %v; ", i.Name, recovers, err)
	}
	return who, all
}
