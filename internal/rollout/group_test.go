package rollout_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// trio is a group of three Apps that always get the same version: db and shop have data, and web is stateless. Each version appends its
// number to the data that it starts on, so the data tells which versions it has survived.
type trio struct {
	*sim
	whole bool // the Apps roll back together, so db must not start while a later version of any App runs
}

var trioApps = []string{"db", "shop", "web"}

func withTrio(t *testing.T, test func(t *testing.T, g *trio)) {
	t.Helper()
	bubble(t, 2, func(t *testing.T, s *sim) {
		g := &trio{sim: s}
		s.MayStop = always
		onStart := s.Server.OnStart
		s.Server.OnStart = func(i incus.Instance) error { return errors.Join(onStart(i), g.started(i)) }
		s.Health = func(instance, version string, _ time.Duration) error {
			if (version == "2.0.0" && strings.HasPrefix(instance, "web")) || (version == "1.2.0" && instance == "shop") {
				return errors.New("connection refused")
			}
			return nil
		}
		test(t, g)
	})
}

func (g *trio) started(i incus.Instance) error {
	name, version := i.Config[app.KeyApp], i.Config[app.KeyVersion]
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
	want.Rollout.AllowDowntime = true
	want.App.Name = name
	if name != "web" {
		want.Replicas.Count = 1
		want.App.Replicas = 1
		want.Endpoint = nil
		want.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data"}}
	}
	if name == "shop" {
		want.App.Upstreams = map[string]renderer.Upstream{"db": {App: "db"}}
	}
	want.App.Owner, want.Prior.New = "trio", g.version(name) == ""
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

func TestFailedCreationOfAGroupLeavesNothing(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		results, err := g.ApplyGroup(t.Context(), g.requests("2.0.0"))
		g.Fails(rollout.Result{}, err).As(rollout.ErrGate, "Everything that was created has been removed.")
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
			g.Fails(rollout.Result{}, err).As(rollout.ErrRolledBack, "All services run as before the update.")
			if i, _ := g.Server.Instance("db"); i.Config["limits.memory"] != "" {
				t.Errorf("%s: db has kept the limit %s", status, i.Config["limits.memory"])
			}
		})
	}
}

func TestGroupGoesBackIfTheServerRefusesTheCommit(t *testing.T) {
	withTrio(t, func(t *testing.T, g *trio) {
		must(t, g.apply("1.0.0"))
		g.whole = true
		g.Server.FailNth(1, commitsGroup, 403, "not authorized")
		g.Fails(rollout.Result{}, g.apply("1.1.0")).As(rollout.ErrRolledBack, "record the commit of the rollout on db")
		g.checkSettled("1.0.0")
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
		cluster.App.Type, cluster.App.Owner = "quorum", ""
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
