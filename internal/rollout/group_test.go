package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"pgregory.net/rapid"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// trio is a group of three Apps that always get the same version: db and shop have data, and web is stateless. Each version appends its
// number to the data that it starts on, so the data tells which versions it has survived.
type trio struct {
	*sim
	starts []string // such as "db 1.0.0"
	whole  bool     // the Apps roll back together, so db must not start while a later version of any App runs
}

var trioApps = []string{"db", "shop", "web"}

func withTrio(t *testing.T, test func(t *testing.T, g *trio)) {
	t.Helper()
	bubble(t, 2, func(t *testing.T, s *sim) {
		g := &trio{sim: s}
		onStart := s.Server.OnStart
		s.Server.OnStart = func(i incus.Instance) error { return errors.Join(onStart(i), g.started(i)) }
		s.Health = func(instance, version string, _ time.Duration) error {
			if version == "2.0.0" && strings.HasPrefix(instance, "web") || version == "1.2.0" && instance == "shop" {
				return errors.New("connection refused")
			}
			return nil
		}
		test(t, g)
	})
}

func (g *trio) started(i incus.Instance) error {
	name, version := i.Config[app.KeyApp], i.Config[app.KeyVersion]
	g.Mu.Lock()
	g.starts = append(g.starts, name+" "+version)
	g.Mu.Unlock()
	for _, other := range g.Server.Instances() {
		if is := other.Config[app.KeyVersion]; g.whole && name == "db" && other.Status == "Running" && is > version {
			g.Violated("db %s starts while %s %s runs", version, other.Name, is)
		}
	}
	if data := g.data(name); i.Devices["data"] != nil && !strings.HasSuffix(data, version) {
		return g.Server.SetVolumeContentOn("", incustest.DefaultPool, name+"-0-data", strings.TrimSpace(data+" "+version))
	}
	return nil
}

func (g *trio) data(name string) string {
	content, _ := g.Server.VolumeContentOn("", incustest.DefaultPool, name+"-0-data")
	return content
}

// request returns what Terraform would ask for. An App is new unless it has a promoted instance.
func (g *trio) request(name, version string) plan.Request {
	want := g.To(version)
	if want.App.Name = name; name != "web" {
		want.Replicas.Count, want.App.Replicas, want.Endpoint, want.Rollout.AllowDowntime = 1, 1, nil, true
		want.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	}
	if name == "shop" {
		want.App.Upstreams = map[string]renderer.Upstream{"db": {App: "db"}}
	}
	want.Prior.New = g.version(name) == ""
	return want
}

func (g *trio) requests(version string) (all []plan.Request) {
	for _, name := range trioApps {
		all = append(all, g.request(name, version))
	}
	return all
}

func (g *trio) apply(version string) error {
	_, err := g.ApplyGroup(g.Context(), g.requests(version))
	return err
}

// version returns the versions of an App's active instances, as a refresh finds them.
func (g *trio) version(name string) string {
	seen, err := g.Observe(g.T.Context(), name, inventory.App{})
	must(g.T, err)
	var all []string
	for _, key := range seen.Keys() {
		if i := seen.Replicas[key].Active; i != nil {
			all = append(all, i.Tags.Version)
		}
	}
	return strings.Join(slices.Compact(all), " and ")
}

// checkWhole checks that all Apps have the same version, and returns it.
func (g *trio) checkWhole() string {
	version := g.version("db")
	for _, name := range trioApps {
		if got := g.version(name); got != version {
			g.Violated("%s has version %q, but db has %q", name, got, version)
		}
	}
	return version
}

// checkSettled checks that only the instances of a version remain, and that db and shop have the data of the same versions.
func (g *trio) checkSettled(version string) {
	var got []string
	for _, i := range g.Server.Instances() {
		got = append(got, i.Config[app.KeyApp]+" "+i.Config[app.KeyVersion]+" "+i.Status+" "+i.Config[app.KeyPhase]+i.Config[app.KeyPending])
	}
	is := " " + version + " Running active"
	if want := []string{"db" + is, "shop" + is, "web" + is, "web" + is}; !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		g.Violated("the instances are %q, want %q", got, want)
	}
	if db, shop := g.data("db"), g.data("shop"); db != shop || strings.Contains(db, "2.0.0") || strings.Contains(db, "1.2.0") {
		g.Violated("the data of db has survived the versions %q, and that of shop %q", db, shop)
	}
	if strings.HasSuffix(g.Has(), "nothing") {
		g.Violated("the endpoint leads nowhere: %s", g.Has())
	}
}

func TestGroupIsCommittedTogether(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		before := g.Server.Count(incustest.Any)
		must(t, g.apply("1.1.0"))
		g.checkSettled("1.1.0")
		decided := false
		for _, r := range g.Server.Requests()[before:] {
			decided = decided || strings.Contains(string(r.Body), app.KeyCommitted) && r.Method == http.MethodPatch
			if r.Method == http.MethodDelete && strings.HasPrefix(r.Path, "/1.0/instances/") && !decided {
				t.Errorf("%s was deleted before the commit", r.Path)
			}
		}
		if got := g.data("db"); got != "1.0.0 1.1.0" {
			t.Errorf("the data has survived %q, want both versions", got)
		}
	})
}

func TestGroupGoesBackTogether(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		var logged []string
		g.whole = true
		g.starts, g.Log = nil, func(ctx context.Context, message string, _ map[string]any) {
			if message == "roll back: restore the data of the old instance db" || strings.Contains(message, "again with its name") {
				logged = append(logged, rollout.LogPrefix(ctx)+message)
			}
		}
		g.Fails(rollout.Result{}, g.apply("2.0.0")).As(rollout.ErrRolledBack, `App "web": bring up web-0-g1`,
			`App "db": The volumes of db have their data from before the update.`, `App "shop": All replicas run as before`)
		g.checkSettled("1.0.0")
		if want := []string{"db 2.0.0", "shop 2.0.0", "web 2.0.0", "db 1.0.0", "shop 1.0.0"}; !slices.Equal(g.starts, want) {
			t.Errorf("started %q, want %q", g.starts, want)
		}
		want := []string{
			"db: roll back: restore the data of the old instance db",
			"db: roll back: start the old instance db again with its name and addresses",
			"shop: roll back: start the old instance shop again with its name and addresses",
		}
		if !slices.Equal(logged, want) {
			t.Errorf("logged %q, want %q", logged, want)
		}
	})
}

func TestFailedCreationOfAGroupLeavesNothing(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		results, err := g.ApplyGroup(t.Context(), g.requests("2.0.0"))
		g.Fails(rollout.Result{}, err).As(rollout.ErrGate, `App "db": Everything that was created has been removed.`)
		if len(g.Server.Instances())+len(g.Server.Volumes()) > 0 || slices.ContainsFunc(results, func(r rollout.Result) bool { return r.Remains(err) }) {
			t.Errorf("left %v and %v, with the results %+v", g.Server.Instances(), g.Server.Volumes(), results)
		}
	})
}

func TestGroupUndoesChangesInPlace(t *testing.T) {
	for _, status := range []string{"Running", "Stopped"} {
		withTrio(t, func(t *testing.T, g *trio) {
			must(t, g.apply("1.0.0"))
			must(t, g.Server.Edit("db", func(i *incus.Instance) { i.Status = status }))
			db := g.request("db", "1.0.0")
			db.Prior.Config = new(db.DesiredState)
			db.App.Limits = map[string]string{"limits.memory": "1GiB"}
			_, err := g.ApplyGroup(t.Context(), []plan.Request{db, g.request("web", "2.0.0")})
			g.Fails(rollout.Result{}, err).As(rollout.ErrRolledBack, `App "db": All replicas have their previous configuration.`)
			if i, _ := g.Server.Instance("db"); i.Config["limits.memory"] != "" {
				t.Errorf("%s: db has kept the limit %s", status, i.Config["limits.memory"])
			}
		})
	}
}

func TestGroupGoesBackIfTheServerRefusesTheCommit(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		g.whole, g.MayStop = true, func(incus.Instance) bool { return true }
		g.Server.FailNth(1, commitsGroup, 403, "not authorized")
		g.Fails(rollout.Result{}, g.apply("1.1.0")).As(rollout.ErrRolledBack, "record the commit of the rollout on db")
		g.checkSettled("1.0.0")
	})
}

func TestGroupWaitsForTheNextApplyIfItsCommitIsUnanswered(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		for n := range 1000 {
			g.Server.FailNth(n+1, commitsGroup, http.StatusServiceUnavailable, "database is locked")
		}
		if err := g.apply("1.1.0"); err == nil || errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "the next apply rolls them back") {
			t.Errorf("got %v", err)
		}
	})
}

func TestUncommittedGroupGoesBackEvenWithTheNewConfiguration(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		g.Server.Kill(1, commitsGroup, false)
		g.Killed(rollout.Result{}, g.apply("1.1.0"))
		must(t, g.Server.SetVolumeContentOn("", incustest.DefaultPool, "db-0-data", "written by shop 1.1.0"))
		g.Must(g.Apply(t.Context(), g.request("db", "1.1.0")))
		if got := g.data("db"); got != "1.0.0 1.1.0" {
			t.Errorf("db has the data %q, want that from before the group", got)
		}
	})
}

func TestLaterFailureNeverUndoesACommittedGroup(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		g.Server.Kill(1, incustest.To(http.MethodDelete, "/1.0/instances/web-0-g0"), false)
		g.Killed(rollout.Result{}, g.apply("1.1.0"))
		must(t, g.Server.Edit("web-1-g1", func(i *incus.Instance) { i.Config[app.KeySpec] = "outdated" }))
		g.Unhealthy("web-1-g2")
		g.Fails(g.Apply(t.Context(), g.request("web", "1.1.0"))).As(rollout.ErrGate)
		if got := g.checkWhole(); got != "1.1.0" {
			t.Errorf("the Apps have %q, want the committed version", got)
		}
	})
}

func TestGroupNamesDataThatItHasNotRolledBack(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		_, err := g.ApplyGroup(t.Context(), []plan.Request{g.request("db", "1.0.0"), g.request("shop", "1.2.0")})
		g.Fails(rollout.Result{}, err).As(rollout.ErrRolledBack, "was not rolled back")
		if err := g.apply("1.2.0"); err == nil || strings.Contains(err.Error(), "was not rolled back") {
			t.Errorf("with a new instance of db: got %v", err)
		}
	})
}

func commitsGroup(r incustest.Request) bool {
	return r.Method == http.MethodPatch && strings.Contains(string(r.Body), app.KeyCommitted)
}

func TestCommitOfAGroupOutlivesTheAppThatRecordsIt(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		g.Server.Kill(1, commitsGroup, true)
		g.Killed(rollout.Result{}, g.apply("1.1.0"))
		g.Must(g.Destroy(t.Context(), "db", inventory.App{}))
		if shop, web := g.version("shop"), g.version("web"); shop != "1.1.0" || web != "1.1.0" {
			t.Errorf("shop has %q and web has %q, want the committed version", shop, web)
		}
	})
}

func TestGroupRefusesMembersOfACluster(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		cluster := g.request("web", "1.0.0")
		cluster.App.Type = "quorum"
		_, err := g.ApplyGroup(t.Context(), []plan.Request{g.request("db", "1.0.0"), cluster})
		g.Fails(rollout.Result{}, err).As(inventory.ErrRefused, "Apply this change separately", "Nothing was changed")
		if n := g.Server.Count(write); n > 0 {
			t.Errorf("%d API calls changed something", n)
		}
	})
}

func TestGroupsInOppositeOrdersDoNotWaitForEachOther(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		g.Server.Slow(incustest.To("POST", "/1.0/profiles"), time.Second)
		var both errgroup.Group
		for _, names := range [][]string{{"db", "web"}, {"web", "db"}} {
			engine, wants := *g.Engine, []plan.Request{g.request(names[0], "1.1.0"), g.request(names[1], "1.1.0")}
			engine.Locks, engine.Leases = &rollout.Locks{}, g.NewLeases(names[0]+"@desk")
			engine.Leases.Wait = 10 * time.Minute
			both.Go(func() error {
				_, err := engine.ApplyGroup(t.Context(), wants)
				return err
			})
		}
		must(t, both.Wait())
	})
}

// TestGroupKilledAtEachWrite kills a rollout after each API call that changes something. Then each App is applied on its own with the old
// version. Either all Apps must return to their old data, or all must keep the new data.
func TestGroupKilledAtEachWrite(t *testing.T) {
	for _, version := range []string{"1.1.0", "2.0.0"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			kills := sample.Each(t, 11, func(n int) (killed bool) {
				withTrio(t, func(t *testing.T, g *trio) {
					must(t, g.apply("1.0.0"))
					wants := g.requests(version)
					g.Server.Kill(n+1, incustest.Mutating, true)
					_, err := g.ApplyGroup(t.Context(), wants)
					killed = g.Server.Killed()
					g.Server.Revive()
					want := map[string]string{"1.0.0": "1.0.0", "1.1.0": "1.0.0 1.1.0 1.0.0"}[g.checkWhole()]
					for _, name := range trioApps {
						g.Must(g.Apply(t.Context(), g.request(name, "1.0.0")))
					}
					if g.checkSettled("1.0.0"); g.data("db") != want || len(g.Violations) > 0 {
						t.Errorf("killed after write %d (%v): the data has survived %q, want %q", n+1, err, g.data("db"), want)
					}
				})
				return killed
			})
			t.Logf("torture: kills=%d", kills)
		})
	}
}

// TestGroupIsNeverHalfUpdated exposes a group to random versions, faults, kills, cancellations and destroys.
func TestGroupIsNeverHalfUpdated(t *testing.T) {
	type round struct {
		Version string // empty to destroy the Apps
		Faults  []callFault
		Cancel  time.Duration
	}
	rounds := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) round {
		r := round{Version: rapid.SampledFrom([]string{"1.0.0", "1.1.0", "1.0.0", "1.1.0", "1.2.0", "2.0.0", ""}).Draw(t, "version")}
		r.Faults = rapid.SliceOfN(anyCallFault(), 0, 2).Draw(t, "faults")
		if rapid.Bool().Draw(t, "killed") {
			r.Faults = append(r.Faults, callFault{What: "killed late", Call: "write", N: rapid.IntRange(1, 90).Draw(t, "write")})
		}
		r.Cancel = time.Duration(rapid.IntRange(1, 200).Draw(t, "cancel")) * time.Second
		return r
	}), 1, 4)
	sample.Check(t, 6, 200, func(rt *rapid.T, _ func(string)) {
		story, leases := rounds.Draw(rt, "rounds"), rapid.Bool().Draw(rt, "leases")
		var broken []string
		withTrio(t, func(t *testing.T, g *trio) {
			if leases {
				g.Leases = g.NewLeases("ann@desk")
			}
			var told []string
			created := false
			for _, r := range story {
				if r.Version == "" {
					for _, name := range trioApps {
						g.Must(g.Destroy(t.Context(), name, inventory.App{}))
						if !created { // a destroy keeps volumes, even those of an interrupted first creation, which have no earlier data
							g.Server.RemoveVolume(incustest.DefaultPool, name+"-0-data")
						}
					}
					continue
				}
				wants := g.requests(r.Version)
				for _, f := range r.Faults {
					callFaults[f.What](g.Server, f.N, calls[f.Call])
				}
				ctx, stop := context.WithTimeout(t.Context(), r.Cancel)
				_, err := g.ApplyGroup(ctx, wants)
				stop()
				g.Server.Revive()
				time.Sleep(5 * time.Minute) // locks expire
				told = append(told, fmt.Sprintf("%+v: %v", r, err))
				created = g.checkWhole() != "" || created
			}
			if err := g.apply("1.1.0"); err != nil {
				g.Violated("the apply without faults failed: %v", err)
			}
			if g.checkSettled("1.1.0"); len(g.Violations) > 0 {
				broken, g.Violations = append(told, g.Violations...), nil
			}
		})
		if len(broken) > 0 {
			rt.Log(strings.Join(broken, "\n"))
			rt.Fatal("an invariant is broken")
		}
	})
}
