package rollout_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// wiki is an App with a volume and with its own database, db. Each write goes to both volumes. A version of wiki that starts on older data
// writes its number first, as a migration. Version 2.0.0 then fails. It is a violation if an instance starts on data of different moments,
// or wiki on the data of a later version.
type wiki struct {
	*sim
	pool    string
	state   plan.DesiredState // what Terraform's state has of wiki
	broken  string            // another version that fails its health checks
	ownOnly bool              // wiki doesn't restore db, and doesn't write to it
}

// withWiki runs a test with wiki at version 1.0.0, after it has written the row "a".
func withWiki(t *testing.T, pool string, test func(t *testing.T, w *wiki)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, s *sim) {
		w := &wiki{sim: s, pool: pool}
		s.AlsoKept = []any{&w.state}
		onStart := s.Server.OnStart
		s.Server.OnStart = func(i incus.Instance) error { return errors.Join(onStart(i), w.started(i)) }
		s.Health = func(instance, version string, _ time.Duration) error {
			if version == "2.0.0" || (version == w.broken && strings.HasPrefix(instance, "wiki")) {
				return errors.New("500")
			}
			return nil
		}
		s.Desired.Endpoint = nil
		s.Desired.Rollout.AllowDowntime = true
		s.Desired.Rollout.KeepSnapshots = 1
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Pool: pool}}
		w.Must(w.Apply(t.Context(), rollouttest.ToCreate(w.db("1.0.0"))))
		first := w.request("1.0.0", "")
		first.Prior = plan.Prior{New: true}
		w.Must(w.apply(first))
		w.write("a")
		test(t, w)
	}, incustest.WithPool("tank", "zfs"))
}

func (w *wiki) data(name string) string {
	content, _ := w.Server.VolumeContent(w.pool, name+"-0-data")
	return content
}

func (w *wiki) write(row string) {
	for _, name := range []string{"wiki", "db"} {
		if name == "wiki" || !w.ownOnly {
			must(w.T, w.Server.SetVolumeContent(w.pool, name+"-0-data", strings.TrimSpace(w.data(name)+" "+row)))
		}
	}
}

func (w *wiki) started(i incus.Instance) error {
	if i.Devices["data"] == nil && i.Config[app.KeyApp] != "blog" {
		w.Violated("%s starts without its volume", i.Name)
	}
	if !w.ownOnly && w.data("wiki") != w.data("db") {
		w.Violated("%s starts while wiki has %q, but db has %q", i.Name, w.data("wiki"), w.data("db"))
	}
	if i.Config[app.KeyApp] != "wiki" {
		return nil
	}
	schema := ""
	for row := range strings.FieldsSeq(w.data("wiki")) {
		if strings.Contains(row, ".") {
			schema = row
		}
	}
	switch version := i.Config[app.KeyVersion]; {
	case schema > version:
		w.Violated("wiki %s starts on the data %q", version, w.data("wiki"))
	case schema < version:
		w.write(version)
	}
	if db, _ := w.Server.Instance("db"); !db.Running() && !w.ownOnly {
		w.Violated("%s starts without its database", i.Name)
	}
	return nil
}

func (w *wiki) db(version string) plan.Request {
	want := w.To(version)
	want.App.Name = "db"
	return want
}

// request returns what Terraform would ask of wiki.
func (w *wiki) request(version, point string) plan.Request {
	want := w.To(version)
	want.App.Name, want.RestorePoint = "wiki", point
	want.App.Upstreams, want.App.Restore = map[string]renderer.Upstream{"db": {App: "db"}}, map[string]bool{"db": !w.ownOnly}
	want.Prior = plan.Prior{Config: new(w.state), Version: w.state.App.Version, RestorePoint: w.state.RestorePoint}
	want.Others.Upstreams = map[string]plan.DesiredState{"db": w.db("1.0.0").DesiredState}
	return want
}

// apply saves the configuration if the apply succeeds, as Terraform does.
func (w *wiki) apply(want plan.Request) (rollout.Result, error) {
	result, err := w.Apply(w.Context(), want)
	if err == nil {
		w.state = want.DesiredState
	}
	return result, err
}

func (w *wiki) to(version, point string) (rollout.Result, error) {
	return w.apply(w.request(version, point))
}

// expect checks that only db and a version of wiki exist, that both run, and that they have the data.
func (w *wiki) expect(version, data string) {
	w.T.Helper()
	var got []string
	for _, i := range w.Server.Instances() {
		left := i.Config[app.KeyPending] + i.Config[app.KeyJournal] + i.Config[app.KeySuspension] + i.Config[app.KeyRestartsOff] +
			i.Config[inventory.ExchangeKey]
		got = append(got, strings.TrimSpace(i.Name+" "+i.Status+" "+left))
	}
	slices.Sort(got)
	if i, _ := w.Server.Instance("wiki"); i.Config[app.KeyVersion] != version || !slices.Equal(got, []string{"db Running", "wiki Running"}) {
		w.T.Errorf("the instances are %q, and wiki has version %q; want %s", got, i.Config[app.KeyVersion], version)
	}
	if w.data("wiki") != data || (w.data("db") != data && !w.ownOnly) {
		w.T.Errorf("wiki has the data %q and db has %q, want %q", w.data("wiki"), w.data("db"), data)
	}
}

func (w *wiki) points() []string {
	w.T.Helper()
	all, err := w.RestorePoints(w.T.Context(), "wiki")
	must(w.T, err)
	var names []string
	for _, p := range all {
		names = append(names, p.Name)
	}
	return names
}

func (w *wiki) expectPoints(names ...string) {
	w.T.Helper()
	if got := w.points(); withoutTimes(strings.Join(got, " ")) != strings.Join(names, " ") {
		w.T.Errorf("the restore points are %q, want %q", got, names)
	}
}

// allSnapshots returns each snapshot on the server as "volume/snapshot".
func (w *wiki) allSnapshots() (names []string) {
	for _, v := range w.Server.Volumes() {
		all, err := w.Incus.GetStoragePoolVolumeSnapshots(w.T.Context(), w.pool, v.Name)
		must(w.T, err)
		for _, one := range all {
			names = append(names, v.Name+"/"+one.Name)
		}
	}
	return slices.Sorted(slices.Values(names))
}

// expectSnapshots checks allSnapshots. A snapshot on a spare volume counts for the original.
func (w *wiki) expectSnapshots(names ...string) {
	w.T.Helper()
	got := strings.Fields(withoutTimes(strings.Join(w.allSnapshots(), " ")))
	if slices.Sort(got); !slices.Equal(got, names) {
		w.T.Errorf("the snapshots are %q, want %q", got, names)
	}
}

// plans returns what Terraform's plan would report.
func (w *wiki) plans(want plan.Request) string {
	w.T.Helper()
	seen, err := w.Observe(w.T.Context(), want.App.Name, inventory.App{})
	must(w.T, err)
	problems, err := w.Problems(want, seen)
	must(w.T, err)
	var all []string
	for _, p := range problems {
		all = append(all, p.WarningTitle+": "+p.Err.Error())
	}
	return strings.Join(all, "\n")
}

// refuses checks that plan and apply refuse a request, and that nothing is written.
func (w *wiki) refuses(want plan.Request, parts ...string) {
	w.T.Helper()
	before := w.Server.Count(incustest.Mutating)
	if found := w.plans(want); !strings.Contains(found, parts[0]) {
		w.T.Errorf("the plan doesn't say %q, but:\n%s", parts[0], found)
	}
	w.Fails(w.Apply(w.T.Context(), want)).As(inventory.ErrRefused, append(parts, "Nothing was changed")...)
	if n := w.Server.Count(incustest.Mutating) - before; n > 0 {
		w.T.Errorf("%d API calls changed something", n)
	}
}

func onEachPool(t *testing.T, test func(t *testing.T, w *wiki)) {
	for _, pool := range []string{incustest.DefaultPool, "tank"} {
		t.Run(pool, func(t *testing.T) { withWiki(t, pool, test) })
	}
}

func TestFailedUpdateRestoresTheDatabase(t *testing.T) {
	onEachPool(t, func(t *testing.T, w *wiki) {
		w.Must(w.Apply(t.Context(), w.db("1.1.0")))
		result, err := w.to("2.0.0", "")
		w.Fails(result, err).As(rollout.ErrRolledBack, "The data of db, wiki is as it was before this apply.")
		if strings.Contains(err.Error(), "was not rolled back") || result.Downtime["0"] == 0 {
			t.Errorf("got %v, with the downtime %v", err, result.Downtime)
		}
		w.expect("1.0.0", "1.0.0 a")
		if db, _ := w.Server.Instance("db"); db.Config[app.KeyVersion] != "1.1.0" {
			t.Errorf("db has version %s, want that of its own update", db.Config[app.KeyVersion])
		}
		w.expectSnapshots("db-0-data/db-g0-1.0.0", "db-0-data/wiki-failed", "wiki-0-data/wiki-failed")
		if result := w.Must(w.Apply(t.Context(), w.db("1.1.0"))); !result.Plan.Empty() {
			t.Errorf("db has the plan %q", result.Plan.Describe())
		}
	})
}

func TestFailureInTheSettleTimeRestoresTheDatabase(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
		w.failLate("1.1.0")
		w.Fails(w.to("1.1.0", "")).As(rollout.ErrSettle)
		w.expect("1.0.0", "1.0.0 a")
	})
}

// failLate makes a version of wiki fail once its rollout is committed.
func (w *wiki) failLate(version string) {
	health := w.Health
	w.Health = func(instance, is string, age time.Duration) error {
		if i, _ := w.Server.Instance(instance); is == version && instance == "wiki" && w.committed(i) {
			return errors.New("500")
		}
		return health(instance, is, age)
	}
}

// committed reports whether the rollout that has created an instance is committed.
func (w *wiki) committed(i incus.Instance) bool {
	group := i.Config[app.KeyCommitted] + i.Config[app.KeyPending]
	return group != "" && slices.ContainsFunc(w.Server.Instances(), func(other incus.Instance) bool { return other.Config[app.KeyCommitted] == group })
}

func TestRestorePointGoesBackAndForwardAgain(t *testing.T) {
	onEachPool(t, func(t *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		w.write("b")
		w.expectPoints("wiki-g0-1.0.0")
		w.Server.TakeForeignSnapshot("tank", "db-0-data")
		if found := w.plans(w.request("1.0.0", "")); !strings.Contains(found, `set restore_point = "wiki-g0-1.0.0"`) {
			t.Errorf("the plan doesn't name the restore point:\n%s", found)
		}
		const says = "the data of db, wiki returns to 2000-01-01 00:00:"
		if found := w.plans(w.request("1.0.0", "wiki-g0-1.0.0")); !strings.Contains(found, says) || !strings.Contains(found, "wiki-g1-1.1.0") {
			t.Errorf("the plan doesn't say whose data is restored, to when, and how to undo that:\n%s", found)
		}

		w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
		w.expect("1.0.0", "1.0.0 a")
		w.write("c")
		for _, point := range []string{"wiki-g0-1.0.0", ""} { // it acts once, and its removal changes nothing
			if result := w.Must(w.to("1.0.0", point)); !result.Plan.Empty() {
				t.Errorf("restore_point = %q plans %q", point, result.Plan.Describe())
			}
			w.expectPoints("wiki-g1-1.1.0", "wiki-g0-1.0.0")
		}

		w.Must(w.to("1.1.0", "wiki-g1-1.1.0"))
		w.expect("1.1.0", "1.0.0 a 1.1.0 b")
		w.Must(w.to("1.0.0", "wiki-g2-1.0.0"))
		w.expect("1.0.0", "1.0.0 a c")
		w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
		w.expect("1.0.0", "1.0.0 a")
		w.expectPoints("wiki-g4-1.0.0", "wiki-g3-1.1.0", "wiki-g2-1.0.0", "wiki-g1-1.1.0", "wiki-g0-1.0.0")

		w.Must(w.to("1.2.0", "wiki-g0-1.0.0"))
		w.expect("1.2.0", "1.0.0 a 1.2.0")
		if got, want := w.allSnapshots(), []string{"db-0-data/wiki-g5-1.0.0", "wiki-0-data/wiki-g5-1.0.0"}; !slices.Equal(got, want) {
			t.Errorf("after the next update, the snapshots are %q, want %q", got, want)
		}
		if w.pool == "tank" && len(w.Server.WithForeignSnapshot()) != 1 {
			t.Error("the snapshot of another tool is lost")
		}
	})
}

func TestRestorePointActsAgainAfterItsRemoval(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		for range 2 {
			w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
			w.expect("1.0.0", "1.0.0 a")
			w.write("b")
			w.Must(w.to("1.0.0", ""))
		}
	})
}

func TestLatestChangeWithoutANewImageKeepsItsRestorePoint(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		fingerprint := w.Must(w.to("1.1.0", "")).Fingerprint
		for _, level := range []string{"debug", "trace"} {
			w.Desired.App.Environment = map[string]string{"LOG": level}
			want := w.request("1.1.0", "")
			want.Expected.Fingerprint = fingerprint
			w.Must(w.apply(want))
		}
		want := []string{"db-0-data/wiki-g0-1.0.0", "db-0-data/wiki-g2-1.1.0", "wiki-0-data/wiki-g0-1.0.0", "wiki-0-data/wiki-g2-1.1.0"}
		if got := w.allSnapshots(); !slices.Equal(got, want) {
			t.Errorf("the snapshots are %q, want %q", got, want)
		}
	})
}

func TestRestorePointWorksWhileBothAppsAreDown(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		w.broken = "1.1.0"
		for _, name := range []string{"wiki", "db"} {
			must(t, w.Server.Edit(name, func(i *incus.Instance) { i.Status = incus.StatusStopped }))
		}
		w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
		w.expect("1.0.0", "1.0.0 a")
	})
}

func TestFailedReturnKeepsThePresentData(t *testing.T) {
	for name, fault := range map[string]func(*wiki){
		"unhealthy": func(w *wiki) { w.broken = "1.0.0" },
		"half-way": func(w *wiki) { // the volume of wiki is restored, and then that of db is not
			w.Server.FailNth(1, func(r incustest.Request) bool {
				return strings.Contains(r.Path+string(r.Body), "db-0-data") && strings.Contains(string(r.Body), `wiki-g0-1.0.0"`)
			}, http.StatusBadRequest, "input/output error")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onEachPool(t, func(_ *testing.T, w *wiki) {
				w.Must(w.to("1.1.0", ""))
				w.write("b")
				fault(w)
				cause := map[string]string{"unhealthy": rollouttest.BadVersion, "half-way": "input/output error"}[name]
				w.Fails(w.to("1.0.0", "wiki-g0-1.0.0")).As(rollout.ErrRolledBack, cause)
				w.expect("1.1.0", "1.0.0 a 1.1.0 b")
				if w.broken != "" { // it has run
					w.expectPoints("wiki-failed", "wiki-g0-1.0.0")
				} else {
					w.expectPoints("wiki-g0-1.0.0")
				}
			})
		})
	}
}

func TestRollbackThatFailsHalfWayStartsNothing(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Server.FailNth(1, incustest.To(http.MethodPut, "/1.0/storage-pools/default/volumes/custom/db-0-data"), http.StatusBadRequest, "input/output error")
		w.Fails(w.to("2.0.0", "")).As(rollout.ErrRollbackFailed, "input/output error", "the next apply continues the rollback")
		for _, i := range w.Server.Instances() {
			if i.Running() {
				t.Errorf("%s runs", i.Name)
			}
		}
		w.Must(w.to("1.0.0", ""))
		w.expect("1.0.0", "1.0.0 a")
	})
}

func TestNoSpaceForTheSnapshotOfTheDatabase(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Server.FailOperation(0, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom/db-0-data/snapshots"), "No space left on device")
		w.Fails(w.to("1.1.0", "")).As(rollout.ErrRolledBack, "take a snapshot of volume db-0-data", "No space left on device")
		w.expect("1.0.0", "1.0.0 a")
		if got := w.allSnapshots(); len(got) > 0 {
			t.Errorf("the snapshots %q remain", got)
		}
	})
}

func TestUpdateNeedsTheLockOfTheDatabase(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		held, err := w.NewLeases("bob@laptop").Take(t.Context(), "default", "db", "other")
		must(t, err)
		w.Leases = w.NewLeases("ann@desk")
		w.Fails(w.to("1.1.0", "")).As(lease.ErrHeld, `App "wiki": take the lock of its upstream App "db"`, "bob@laptop", "Nothing was changed")
		w.expect("1.0.0", "1.0.0 a")
		must(t, held.Release(t.Context()))
		w.Must(w.to("1.1.0", ""))
	})
}

func TestUpstreamsThatCannotBeRestoredAreRefused(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		blog := rollouttest.ToCreate(w.To("1.0.0"))
		blog.App.Name = "blog"
		blog.App.Volumes = nil
		blog.App.Upstreams = map[string]renderer.Upstream{"db": {App: "db"}}
		w.refuses(blog, `upstream App "db" belongs to App "wiki"`)

		want := w.request("1.1.0", "")
		db := want.Others.Upstreams["db"]
		db.App.Volumes = nil
		want.Others.Upstreams["db"] = db
		w.refuses(want, "it has no volumes")
		db.App.Type = "quorum"
		want.Others.Upstreams["db"] = db
		w.refuses(want, "form a cluster")

		w.ownOnly = true
		w.Must(w.to("1.0.0", ""))
		w.Must(w.Apply(t.Context(), blog))
		w.ownOnly = false
		w.refuses(w.request("1.0.0", ""), "but blog uses it too")
	})
}

func TestUnfitRestorePointsAreRefused(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Desired.Rollout.KeepSnapshots = 2
		w.refuses(w.request("1.0.0", "wiki-g0-1.0.0"), "There are no restore points")
		w.ownOnly = true
		w.Must(w.to("1.1.0", ""))
		w.ownOnly = false
		must(t, w.Server.SetVolumeContent(w.pool, "db-0-data", w.data("wiki")))
		w.Must(w.to("1.2.0", ""))

		w.refuses(w.request("1.1.0", "../wiki g1"), "does not exist", "wiki-g0-1.0.0 (2000-01-01", "wiki-g1-1.1.0 (2000-01-01")
		w.refuses(w.request("1.2.0", "wiki-g1-1.1.0"), `Set image = "web/1.1.0"`)
		w.refuses(w.request("1.0.0", "wiki-g0-1.0.0"), `lacks the data of upstream App "db"`)
		more := w.request("1.1.0", "wiki-g1-1.1.0")
		more.App.Volumes = append(slices.Clone(more.App.Volumes), renderer.Volume{Name: "logs", Path: "/logs"})
		w.refuses(more, "lacks volume wiki-0-logs")

		op, err := w.Incus.DeleteStoragePoolVolumeSnapshot(t.Context(), w.pool, "db-0-data", "wiki-g1-1.1.0")
		must(t, err)
		must(t, op.Wait(t.Context()))
		w.refuses(w.request("1.1.0", "wiki-g1-1.1.0"), "its snapshot of volume db-0-data was deleted")
		w.expectPoints("wiki-g0-1.0.0")
	})
}

func TestSnapshotOfAnEarlierReleaseIsARestorePoint(t *testing.T) {
	onEachPool(t, func(t *testing.T, w *wiki) {
		w.ownOnly = true
		w.Must(w.to("1.1.0", ""))
		must(t, w.Incus.UseTarget("").DescribeStoragePoolVolumeSnapshot(t.Context(), w.pool, "wiki-0-data", "wiki-g0-1.0.0", "volume data of App wiki"))
		w.write("b")
		w.expectPoints("wiki-g0-1.0.0")
		w.refuses(w.request("1.2.0", "wiki-g0-1.0.0"), "has the data of version 1.0.0")
		w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
		w.expect("1.0.0", "1.0.0 a")
		w.Must(w.to("1.1.0", "wiki-g1-1.1.0"))
		w.expect("1.1.0", "1.0.0 a 1.1.0 b")
	})
}

// killWhileMigrated kills an update to 1.1.0 when the new version has written the row "b".
func (w *wiki) killWhileMigrated() {
	w.Server.Kill(1, commitsGroup, false)
	w.Killed(w.to("1.1.0", ""))
	w.write("b")
}

func TestDataOfAnInterruptedUpdateBecomesARestorePoint(t *testing.T) {
	onEachPool(t, func(t *testing.T, w *wiki) {
		w.killWhileMigrated()
		result := w.Must(w.to("1.0.0", ""))
		w.expect("1.0.0", "1.0.0 a")
		time.Sleep(time.Second) // restore points are sorted by their time
		w.Must(w.to("1.2.0", ""))
		points := w.points()
		if len(points) != 2 || !warned(result, points[1]) {
			t.Fatalf("the restore points are %q, and the warnings %v", points, result.Warnings)
		}
		w.Must(w.to("1.1.0", points[1]))
		w.expect("1.1.0", "1.0.0 a 1.1.0 b")
	})
}

func TestOldInstanceStartedByHandKeepsItsData(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.killWhileMigrated()
		must(t, w.Server.Edit("wiki", func(i *incus.Instance) { i.Status = incus.StatusStopped }))
		must(t, w.Server.Edit("wiki-g0", func(i *incus.Instance) { i.Status, i.LastUsedAt = "Running", time.Now() }))
		result := w.Must(w.Apply(t.Context(), w.db("1.0.0")))
		points := w.points()
		if len(points) != 1 || !warned(result, fmt.Sprintf("set restore_point = %q", points[0])) || w.data("db") != "1.0.0 a 1.1.0 b" {
			t.Fatalf("the restore points are %q, the warnings %v, and db has %q", points, result.Warnings, w.data("db"))
		}
		w.Must(w.to("1.0.0", points[0]))
		w.expect("1.0.0", "1.0.0 a")
	})
}

func TestAllReplicasStopForARestorePoint(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		scaled := func(version string, replicas int) plan.Request {
			want := w.request(version, "")
			want.Replicas.Count, want.App.Replicas = replicas, replicas
			return want
		}
		w.Must(w.apply(scaled("1.0.0", 3)))
		onStart := w.Server.OnStart
		w.Server.OnStart = func(i incus.Instance) error {
			for _, other := range w.Server.Instances() {
				if other.Running() && other.Config[app.KeyApp] == "wiki" && (i.Name == "db" || other.Config[app.KeyVersion] != i.Config[app.KeyVersion]) {
					w.Violated("%s starts while %s runs", i.Name, other.Name)
				}
			}
			return onStart(i)
		}
		w.Unhealthy("wiki-1-g1")
		w.Fails(w.apply(scaled("1.1.0", 2))).As(rollout.ErrRolledBack, "connection refused")
		running := slices.DeleteFunc(w.Server.Instances(), func(i incus.Instance) bool { return !i.Running() })
		if len(running) != 4 || w.data("db") != "1.0.0 a" {
			t.Errorf("%d instances run, and db has %q", len(running), w.data("db"))
		}
		w.Unhealthy("none")
		w.Must(w.apply(scaled("1.1.0", 1)))
		w.expect("1.1.0", "1.0.0 a 1.1.0")
	})
}

func TestRestorePointFromBeforeAMajorUpgradeOfTheDatabaseIsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		stateless := s.Desired
		s.MustCreateDatabase(1)
		s.Health = func(string, string, time.Duration) error { return nil }
		wiki := func(version, point string) plan.Request {
			want := stateless
			want.App.Name = "wiki"
			want.App.Image = "web/" + version
			want.App.Version = version
			want.Endpoint = nil
			want.RestorePoint = point
			want.App.Upstreams, want.App.Restore = map[string]renderer.Upstream{"db": {App: "web"}}, map[string]bool{"web": true}
			want.Rollout.KeepSnapshots = 1
			return want
		}
		s.Must(s.Apply(t.Context(), rollouttest.ToCreate(wiki("1.0.0", ""))))
		s.Must(s.Apply(t.Context(), wiki("1.1.0", "")))
		s.Must(s.Upgrade(rollouttest.NewMajor))
		s.Fails(s.Apply(t.Context(), wiki("1.0.0", "wiki-g0-1.0.0"))).As(inventory.ErrRefused, "which version 17.2 can't open", "To restore it by hand")
	})
}
