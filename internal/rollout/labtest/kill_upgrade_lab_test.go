//go:build lab

package labtest_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// upgradeCalls maps a step to the API call after which the run is killed. For unlisted steps, the run is killed when the step begins.
var upgradeCalls = map[plan.Step]string{
	plan.PrepareUpgrade: "POST .*/instances$",
	plan.Rehearse:       "POST .*/volumes", // during the online backup
	plan.StopStandbys:   "PUT .*/state",
	plan.StopWriter:     "PUT .*/state",
	plan.UpgradeData:    "PUT .*/state", // the helper starts with the copy
	plan.SuspendOld:     "PUT .*/instances/",
	plan.SuspendCluster: "PUT .*/instances/",
	plan.CreateInstance: "POST .*/instances$",
	plan.RenameNew:      "POST .*/instances/[^/]+$", // only the old instance is renamed
	plan.StartInstance:  "PUT .*/state",
	plan.JoinCluster:    "POST .*/files",
	plan.Promote:        "PUT .*/volumes/", // the volume is promoted, but not its instance
	plan.AcceptClients:  "PATCH .*/instances/",
}

// killedUpgrade is a PostgreSQL App whose upgrade from 15 to 17 is killed repeatedly, at a later step each time. Each apply must first
// recover from the previous kill. Rows are written after each rehearsal and after each kill, and no row may be lost.
type killedUpgrade struct {
	*testApp
	old, upgraded work
	steps         []plan.Step
	rows, kills   int
}

func newKilledUpgrade(t *testing.T, p *testApp, pool string, image func(testing.TB, string) string) *killedUpgrade {
	t.Helper()
	endpoint := p.desired.Endpoint
	p.desired.Endpoint, p.desired.Rollout.HealthyDeadline, p.desired.Health.Timeout = nil, 2*time.Minute, 5*time.Second
	p.makeDCS(t, image(t, "etcd/trixie"))
	p.desired.Endpoint, p.desired.Replicas.Count, p.pools = endpoint, p.replicas, []string{pool}
	p.desired.Rollout.AllowDowntime, p.desired.Rollout.KeepOldFor = true, time.Hour
	p.desired.App = renderer.App{AppSpec: renderer.AppSpec{
		Name: "db", Type: "postgres", Image: image(t, "postgres/bookworm"), Version: "15.18", Replicas: p.replicas, Profiles: []string{"default"},
		Upstreams: map[string]renderer.Upstream{"dcs": {App: "dcs"}},
		Volumes:   []renderer.Volume{{Name: "data", Path: "/var/lib/postgresql/data", Pool: pool, Local: true}},
		Params:    validParams(t, postgres.Renderer{}, map[string]any{"ttl": "20s", "loop_wait": "2s", "retry_timeout": "8s"}),
	}, Secrets: map[string]string{"superuser": "super", "replication": "replication"}}
	u := &killedUpgrade{testApp: p}
	t.Cleanup(func() {
		p.logs(t)
		all := tally{strategy: fmt.Sprintf("major-upgrade-of-%d", p.replicas), kills: u.kills}
		if t.Failed() {
			all.failed, all.unconverged = 1, 1
		}
		all.log(t)
	})
	p.make(t)
	u.old = work{Desired: rollouttest.ToUpdateFrom(p.at, p.desired)}
	u.upgraded = u.old
	u.upgraded.Desired.App.Image, u.upgraded.Desired.App.Version = image(t, "postgres/trixie"), "17.6"
	u.steps = p.plannedSteps(t, u.upgraded)
	u.mustWrite(t)
	return u
}

// write adds a row and checks the earlier rows. It reports whether a server accepts writes.
func (u *killedUpgrade) write(t *testing.T) bool {
	t.Helper()
	who, said := u.writers(t)
	if len(who) > 1 {
		t.Fatal("several servers accept writes: " + said)
	}
	if len(who) == 0 {
		return false
	}
	const insert = "create table if not exists rows (n int); insert into rows values (%d); select count(distinct n) from rows"
	count, err := u.tryExec(t, who[0], u.psql(fmt.Sprintf(insert, u.rows)))
	if err != nil { // it may be stopping
		return false
	}
	if u.rows++; count != fmt.Sprint(u.rows) {
		t.Fatalf("%s has %s rows, want %d", who[0], count, u.rows)
	}
	return true
}

func (u *killedUpgrade) mustWrite(t *testing.T) {
	t.Helper()
	if !u.write(t) {
		t.Fatal("no server accepts writes")
	}
}

// kill applies version 17 and kills the apply. It returns the last step that has begun.
func (u *killedUpgrade) kill(t *testing.T, at killPoint) (last plan.Step) {
	t.Helper()
	began := time.Now()
	line, call := u.killIn(t, u.upgraded, at, func(line string) {
		if strings.HasPrefix(line, "the rehearsal succeeded") {
			u.mustWrite(t)
		}
		for _, step := range u.steps {
			if regexp.MustCompile(lineOf(step)).MatchString(line) {
				last = step
			}
		}
	})
	u.kills++
	serves := u.write(t)
	t.Logf("killed at %q %s after %.0f s; accepts writes: %t; %d rows", line, call, time.Since(began).Seconds(), serves, u.rows)
	return last
}

func (u *killedUpgrade) killSteps(t *testing.T, steps ...plan.Step) {
	t.Helper()
	for _, step := range steps {
		if last := u.kill(t, killPoint{line: lineOf(step), call: upgradeCalls[step]}); last != step {
			t.Fatalf("the apply was killed in step %s, want %s", lineOf(last), lineOf(step))
		}
	}
}

// converge completes an apply. kept is the expected number of volumes with the data of the old version.
func (u *killedUpgrade) converge(t *testing.T, w work, kept int) {
	t.Helper()
	result, err := w.do(t.Context(), u.Engine)
	u.volumes = u.replicas + kept
	if faults := slices.Concat(u.unconverged(t, result, err, w), u.untracked(t, result.App)); len(faults) > 0 {
		t.Fatal(strings.Join(faults, "\n"))
	}
	u.mustWrite(t)
	t.Logf("converged to %s with all %d rows", state(result.App), u.rows)
}

func (u *killedUpgrade) destroy(t *testing.T) {
	t.Helper()
	if _, err := u.Destroy(t.Context(), "db", inventory.App{}); err != nil {
		t.Fatal(err)
	}
}

// killUntilPromoted kills an apply in a sample of the steps up to the first step that can't be rolled back.
func (u *killedUpgrade) killUntilPromoted(t *testing.T) {
	t.Helper()
	promoted := slices.Index(u.steps, plan.Promote) + 1
	if rest := u.steps[promoted:]; !slices.Equal(rest, []plan.Step{plan.SwitchTraffic, plan.AcceptClients}) {
		t.Fatalf("each of the steps %v needs a test with its own App, because later applies don't repeat them", rest)
	}
	chosen := sample.Of(t, 3, u.steps[:promoted])
	for n, step := range u.steps[:promoted] {
		u.upgraded.Skips = skippedConversions{Rehearsal: n > slices.Index(u.steps, plan.Rehearse), Upgrade: n < slices.Index(u.steps, plan.GetHealthy)}
		if step != plan.StopWriter && !slices.Contains(chosen, step) {
			continue
		}
		u.killSteps(t, step)
		if step == plan.StopWriter {
			u.expectSuspendedStandbys(t)
		}
	}
	u.converge(t, u.old, 0)
	u.killSteps(t, plan.SwitchTraffic)
}

// expectSuspendedStandbys checks that a reboot can't start a standby.
func (u *killedUpgrade) expectSuspendedStandbys(t *testing.T) {
	t.Helper()
	seen, err := u.Observe(t.Context(), "db", inventory.App{})
	must(t, err)
	suspended := slices.DeleteFunc(seen.WithRole(app.OldStandby), func(i *inventory.Instance) bool { return !i.Suspended })
	if len(suspended) != u.replicas-1 {
		t.Errorf("%d standbys are suspended, want %d", len(suspended), u.replicas-1)
	}
}

// Kill points at the end of an upgrade that have no plan.Step of their own.
var (
	accepting   = killPoint{line: "^clients can connect"}
	deletingOld = killPoint{call: "DELETE .*/instances/"}
	finishing   = killPoint{line: "^finish the upgrade"}
)

// singleUpgrade returns one replica behind an endpoint. Its pool has the driver dir, which copies volumes file by file.
func singleUpgrade(t *testing.T) *killedUpgrade {
	t.Parallel()
	l := lab.Attach(t)
	pool := l.ExtraPool(t, "dir")
	p := newTestApp(t, newBench(t, l, 1), l.Socket(), 1)
	p.desired.Endpoint.Ports = []app.Port{{Protocol: "tcp", Listen: 5432, Target: 5432}}
	return newKilledUpgrade(t, p, pool, l.Image)
}

// clusterUpgrade returns three replicas on three nodes.
func clusterUpgrade(t *testing.T) *killedUpgrade {
	c := lab.AttachCluster(t)
	return newKilledUpgrade(t, newTestApp(t, clusterBench(t, c), c.Socket("m2"), 3), c.Pool(), c.Image)
}

func TestTortureKilledMajorUpgradeKeepsEveryRow(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){"while accepting clients": killUpgradeWhileAccepting, "in each step": killUpgradeInEachStep})
}

func killUpgradeWhileAccepting(t *testing.T) {
	u := singleUpgrade(t)
	u.killSteps(t, plan.AcceptClients)
	u.converge(t, u.upgraded, 1)
}

func killUpgradeInEachStep(t *testing.T) {
	u := singleUpgrade(t)
	u.killUntilPromoted(t)
	u.kill(t, deletingOld)
	u.kill(t, finishing)
	u.converge(t, u.upgraded, 1)
}

// The subtests run one after another. On 2 cores, creating three clusters at once takes longer than their deadline.
func TestTortureKilledMajorUpgradeOfACluster(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){
		"in each step": killClusterUpgradeInEachStep, "while accepting clients": killClusterUpgradeWhileAccepting,
		"then destroyed": killClusterUpgradeThenDestroy,
	})
}

func killClusterUpgradeInEachStep(t *testing.T) {
	u := clusterUpgrade(t)
	u.killUntilPromoted(t)
	u.kill(t, deletingOld)
	u.killSteps(t, plan.GetHealthy) // during the health gate of a new standby
	u.kill(t, finishing)
	u.converge(t, u.upgraded, 1)
}

func killClusterUpgradeWhileAccepting(t *testing.T) {
	u := clusterUpgrade(t)
	u.upgraded.Skips.Rehearsal = true
	u.killSteps(t, plan.AcceptClients)
	u.converge(t, u.upgraded, 1)
}

// After a killed upgrade and a destroy, a new App must be able to start on the kept volumes. It uses the old version if the kill came
// before the promotion, and the new version otherwise.
func killClusterUpgradeThenDestroy(t *testing.T) {
	u := clusterUpgrade(t)
	create := func(w work) work {
		w.Desired = rollouttest.ToCreate(w.Desired)
		return w
	}
	u.upgraded.Skips.Rehearsal = true
	u.killSteps(t, plan.Promote)
	u.destroy(t)
	u.converge(t, create(u.old), 0)
	u.kill(t, accepting)
	u.mustWrite(t)
	u.destroy(t)
	u.converge(t, create(u.upgraded), 1)
}
