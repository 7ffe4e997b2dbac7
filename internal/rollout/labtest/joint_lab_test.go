//go:build lab

package labtest_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// pair is the App wiki with its own database, db. Both have a volume with one file, and each write goes to both files.
type pair struct {
	*bench
	t     *testing.T
	state plan.DesiredState // what Terraform's state has of wiki
}

func newPair(t *testing.T, l *lab.Lab, b *bench) *pair {
	t.Helper()
	b.desired.Endpoint = nil
	b.desired.Rollout.AllowDowntime = true
	b.desired.Rollout.KeepSnapshots = 1
	b.desired.Rollout.MinHealthyTime, b.desired.Rollout.SettleTime = 0, 0
	b.desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Discard: true, Pool: l.Pool()}}
	p := &pair{bench: b, t: t}
	p.must(rollouttest.ToCreate(p.db()))
	p.must(rollouttest.ToCreate(p.wiki("1.0.0", "")))
	p.write("first")
	return p
}

func (p *pair) db() plan.Request {
	want := p.to("1.0.0")
	want.App.Name = "db"
	return want
}

func (p *pair) wiki(version, point string) plan.Request {
	want := p.to(version)
	want.App.Name, want.RestorePoint = "wiki", point
	want.App.Upstreams, want.App.Restore = map[string]renderer.Upstream{"db": {App: "db"}}, map[string]bool{"db": true}
	want.Others.Upstreams = map[string]plan.DesiredState{"db": p.db().DesiredState}
	if p.state.App.Name != "" {
		want.Prior = plan.Prior{Config: new(p.state), RestorePoint: p.state.RestorePoint}
	}
	return want
}

func (p *pair) must(want plan.Request) rollout.Result {
	p.t.Helper()
	result, err := p.Apply(p.t.Context(), want)
	if err != nil {
		p.t.Fatal(err)
	}
	if want.App.Name == "wiki" {
		p.state = want.DesiredState
	}
	return result
}

func (p *pair) write(data string) { p.writeTo(data, "wiki", "db") }

func (p *pair) writeTo(data string, instances ...string) {
	for _, name := range instances {
		if err := p.client.CreateInstanceFile(p.t.Context(), name, "/data/file", incus.File{Content: strings.NewReader(data), Mode: 0o644}); err != nil {
			p.t.Errorf("write to %s: %v", name, err)
		}
	}
}

// expect checks that only db and a version of wiki exist, and that both run with the data.
func (p *pair) expect(when, version, data string) {
	p.t.Helper()
	for name, is := range map[string]string{"db": "1.0.0", "wiki": version} {
		seen, err := p.Observe(p.t.Context(), name, inventory.App{})
		if want := name + " active " + is + " running"; err != nil || state(seen) != want || seen.Journal != nil {
			p.t.Fatalf("%s: %s (%v), with a journal: %t; want %s", when, state(seen), err, seen.Journal != nil, want)
		}
		if got, _, err := p.client.GetInstanceFile(p.t.Context(), name, "/data/file"); err != nil || string(got) != data {
			p.t.Fatalf("%s: %s has the data %q (%v), want %q", when, name, got, err, data)
		}
	}
}

// kill applies a request of which no write after a point reaches the server. The new instance migrates the database as soon as it starts,
// and its own volume once it is healthy.
func (p *pair) kill(want plan.Request, at killPoint, migrated string) {
	var reached, dead atomic.Bool
	engine := *p.Engine
	engine.Incus = p.client.Guard(func(context.Context) error {
		if dead.Load() {
			return lease.ErrLost
		}
		dead.Store(reached.Load())
		return nil
	})
	engine.Log = func(_ context.Context, message string, _ map[string]any) {
		if !dead.Load() {
			checkCause(p.t, message, "connection refused")
		}
		if regexp.MustCompile(at.line).MatchString(message) && !reached.Swap(true) {
			dead.Store(at.call == "")
		}
		switch {
		case dead.Load() || migrated == "":
		case message == "start the new instance wiki":
			p.writeTo(migrated, "db")
		case strings.HasPrefix(message, "promote the new instance"):
			p.writeTo(migrated, "wiki")
		}
	}
	if _, err := engine.Apply(p.t.Context(), want); !dead.Load() {
		p.t.Fatalf("the run ended before %+v: %v", at, err)
	}
}

var jointPoints = map[string][]killPoint{
	"update": slices.Concat(
		during("^stop upstream App", "^take restore point", "^record how to return"), inSteps(0, plan.RenameNew, plan.StartInstance, plan.Promote),
		during("^record that the new version stays"), inSteps(0, plan.DeleteOld)),
	"rollback": slices.Concat(during("^roll back: could not", "^restore volume db", "^restore volume wiki"), inRollback(plan.ReleaseNew, plan.ResumeOld)),
	"return":   during("^record how to return", "^restore volume db", "^restore volume wiki", "^record that the new version stays"),
}

// TestTortureKilledJointUpdateKeepsAppAndDatabaseTogether kills an update, a failing update and a return to a restore point. The next apply
// is that of the App, or every other time that of its database.
func TestTortureKilledJointUpdateKeepsAppAndDatabaseTogether(t *testing.T) {
	t.Parallel()
	for strategy, points := range jointPoints {
		t.Run(strategy, func(t *testing.T) {
			t.Parallel()
			l := lab.Attach(t)
			p := newPair(t, l, newBench(t, l, 1))
			p.must(p.wiki("1.1.0", ""))
			p.write("second")
			data := map[string]string{"1.0.0": "first", "1.1.0": "second"} // the latest of each version
			points = sample.Of(t, 2, points)
			for n, at := range points {
				began, version := time.Now(), p.state.App.Version
				other := map[string]string{"1.0.0": "1.1.0", "1.1.0": "1.0.0"}[version]
				want, migrated := p.wiki(other, ""), fmt.Sprint("migrated ", n)
				switch strategy {
				case "rollback":
					want = p.wiki("2.0.1-dead", "")
					want.Rollout.HealthyDeadline = 8 * time.Second
				case "return":
					want, migrated = p.wiki(other, p.newestPoint(other)), ""
				}
				p.kill(want, at, migrated)
				seen, err := p.Observe(t.Context(), "wiki", inventory.App{})
				if err != nil {
					t.Fatal(err)
				}
				point := p.state.RestorePoint
				if seen.Replicas["0"].Active.Tags.Version == other {
					if version, point = other, want.RestorePoint; migrated != "" {
						data[version] = migrated
					}
				}
				if n%2 == 1 {
					p.must(p.db())
				}
				p.must(p.wiki(version, point))
				p.expect(fmt.Sprintf("killed at %+v", at), version, data[version])
				t.Logf("killed at %+v: version %s with the data %q; %.1f s", at, version, data[version], time.Since(began).Seconds())
			}
			t.Logf("torture: strategy=joint-%s kills=%d", strategy, len(points))
		})
	}
}

// newestPoint returns the newest restore point of a version that an update or a return has taken.
func (p *pair) newestPoint(version string) string {
	p.t.Helper()
	all, err := p.RestorePoints(p.t.Context(), "wiki")
	for _, one := range all {
		if strings.HasSuffix(one.Name, "-"+version) {
			return one.Name
		}
	}
	p.t.Fatalf("version %s has no restore point in %+v (%v)", version, all, err)
	return ""
}

// TestOnHostRestorePointOnZFS returns to a restore point, and undoes that. ZFS restores only the latest snapshot, so each step makes clones.
func TestOnHostRestorePointOnZFS(t *testing.T) {
	h := lab.AttachHost(t)
	b := newBench(t, h.Lab, 1)
	b.desired.Rollout.HealthyDeadline, b.desired.Health = 5*time.Minute, plan.HealthChecks{Interval: 2 * time.Second, Timeout: 10 * time.Second}
	p := newPair(t, h.Lab, b)
	p.must(p.wiki("1.1.0", ""))
	p.write("second")
	h.Shell(t, "zfs snapshot default/custom/"+p.client.Project()+"_db-0-data@sanoid")

	t.Log(p.must(p.wiki("1.0.0", "wiki-g0-1.0.0")).Warnings)
	p.expect("after a return", "1.0.0", "first")
	p.must(p.wiki("1.1.0", "wiki-g1-1.1.0"))
	p.expect("after going forward again", "1.1.0", "second")
	if all, err := p.RestorePoints(t.Context(), "wiki"); err != nil || len(all) != 3 {
		t.Errorf("the restore points are %+v (%v), want three", all, err)
	}

	p.desired.Rollout.KeepSnapshots = 0 // deletes the snapshot that the first clones come from
	p.must(p.wiki("1.1.0", ""))
	if all, err := p.RestorePoints(t.Context(), "wiki"); err != nil || len(all) != 2 {
		t.Errorf("the restore points are %+v (%v), want the two from before the returns", all, err)
	}
	if out := h.Shell(t, "zfs list -H -t snapshot -o name"); !strings.Contains(out, "@sanoid") {
		t.Errorf("the snapshot of another tool is lost:\n%s", out)
	}
}
