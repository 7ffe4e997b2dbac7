package provider_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// owner returns a stateless App whose restore points have the data of the App db.
func owner(version string, changes ...values) values {
	own := values{"name": "wiki", "image": "web/" + version, "upstreams": values{"db": values{"app": "db", "restore": true}}}
	return counted(1, append([]values{own}, changes...)...)
}

func (w *world) writeDB(content string) {
	w.t.Helper()
	w.must(w.incus.SetVolumeContent(incustest.DefaultPool, "db-0-data", content))
}

func (w *world) expectDB(want string) {
	w.t.Helper()
	if got, _ := w.incus.VolumeContent(incustest.DefaultPool, "db-0-data"); got != want {
		w.t.Errorf("db has the data %q, want %q", got, want)
	}
}

// updatedOwner returns the App wiki after an update from 1.0.0 to 1.1.0. Its database had the data "old", and now has "new".
func updatedOwner(t *testing.T) (w *world, db, wiki *testResource) {
	t.Helper()
	w = newWorld(t)
	db, wiki = w.app(), w.app()
	db.mustApply(stateful("db", "1.0.0"))
	wiki.mustApply(owner("1.0.0"))
	w.writeDB("old")
	wiki.mustApply(owner("1.1.0"))
	w.writeDB("new")
	return w, db, wiki
}

var firstPoint = values{"restore_point": "wiki-g0-1.0.0"}

func TestRestoreIsSetWithoutANewInstanceAndImpliesRecreate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	db, wiki := w.app(), w.app()
	db.mustApply(stateful("db", "1.0.0"))
	silenced := values{"upstreams": values{"db": values{"app": "db", "restore": false}}}
	wiki.mustApply(owner("1.0.0", silenced))
	c := wiki.plan(owner("1.1.0", silenced))
	if c.expect(t, "rollout_plan.strategy", "blue-green"); strings.Contains(texts(c.diagnostics), "data of upstream") {
		t.Errorf("restore = false has a warning:\n%s", texts(c.diagnostics))
	}

	wiki.mustApply(owner("1.0.0"))
	wiki.mustBeSettled(owner("1.0.0"))
	w.has("db", "wiki-g0")
	c = wiki.plan(owner("1.1.0"))
	c.expect(t, "rollout_plan.strategy", "recreate")
	warns(t, c.diagnostics, "will be down", "stop upstream App db\n- take a restore point of the volumes of db, wiki\n- start upstream App db")
	w.mustNot("apply", wiki.carryOut(c))
	w.has("db", "wiki")
	wiki.mustBeSettled(owner("1.1.0"))
	db.mustBeSettled(stateful("db", "1.0.0"))
}

func TestPlanRefusesAnUpstreamThatTheSameApplyCreatesWithoutVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.mustNot("plan", w.app().plan(counted(1, values{"name": "db"})).diagnostics)
	says(t, w.app().plan(owner("1.0.0")).diagnostics, "Change refused", `upstream App "db" has restore = true, but it has no volumes`)
}

func TestRestorePointActsOnce(t *testing.T) {
	t.Parallel()
	w, db, wiki := updatedOwner(t)
	data, diagnostics := w.appData("wiki")
	w.mustNot("read", diagnostics)
	listed := fmt.Sprint(fields(data)["restore_points"])
	for _, part := range []string{`<"wiki-g0-1.0.0">`, `<"web/1.0.0">`, `<"default/db-0-data">`} {
		if !strings.Contains(listed, part) {
			t.Errorf("the data source doesn't list %s: %s", part, listed)
		}
	}
	warns(t, wiki.plan(owner("1.0.0")).diagnostics, "Restore point available", `restore_point = "wiki-g0-1.0.0"`)
	says(t, wiki.plan(owner("1.1.0", firstPoint)).diagnostics, "Change refused", `Set image = "web/1.0.0"`)
	wiki.plan(owner("1.0.0", values{"restore_point": later{}})).expect(t, "id", "default/wiki")

	c := wiki.plan(owner("1.0.0", firstPoint))
	warns(t, c.diagnostics, "Data will be restored", "the data of db, wiki returns to 2027-01-15", "wiki-g1-1.1.0")
	state, private := wiki.state, wiki.private
	w.mustNot("apply", wiki.carryOut(c))
	w.expectDB("old")
	wiki.mustBeSettled(owner("1.0.0", firstPoint))
	db.mustBeSettled(stateful("db", "1.0.0"))

	w.writeDB("old and more")
	wiki.state, wiki.private = state, private // Terraform could not save the state
	w.mustNot("refresh", wiki.refresh())
	wiki.mustApply(owner("1.0.0", firstPoint))
	wiki.mustApply(owner("1.0.0", firstPoint, values{"environment": values{"LOG": "debug"}}))
	wiki.mustApply(owner("1.0.0"))
	w.expectDB("old and more")
}

func TestRestorePointIsOnlyRecordedByACreateOrAnImport(t *testing.T) {
	t.Parallel()
	w, _, _ := updatedOwner(t)
	imported := w.app()
	w.mustNot("import", imported.importBy("wiki", nil))
	w.mustNot("refresh", imported.refresh())
	for _, r := range []*testResource{imported, w.app()} {
		c := r.plan(owner("1.1.0", firstPoint))
		warns(t, c.diagnostics, "Argument has no effect", "only recorded")
		w.mustNot("apply", r.carryOut(c))
		r.mustBeSettled(owner("1.1.0", firstPoint))
		w.expectDB("new")
		w.mustNot("destroy", r.destroy())
	}
}

func TestRestorePointNeedsData(t *testing.T) {
	t.Parallel()
	_, r := served(t)
	says(t, r.plan(web(values{"restore_point": "web-g0-1.0.0"})).diagnostics, "Change refused", "has no restore points")
}

func TestRestorePointKeepsItsImageAndHoldsBackTheTag(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType, withData)
	first, _ := f.incus.Instance("web")
	hasFirstImage := func() bool {
		images, err := f.incus.Client(t).GetImages(t.Context())
		f.must(err)
		return slices.ContainsFunc(images, func(i incus.Image) bool { return i.Fingerprint == first.Config[app.KeyImage] })
	}
	f.push("1.1.0")
	if f.update(); !hasFirstImage() {
		t.Error("the image of the restore point was deleted")
	}
	pulled := f.incus.Pulled()
	f.config["restore_point"] = "web-g0-1.0.0"
	f.update()
	f.runs(first.Config[app.KeyDigest])
	warns(t, f.stays(), "Update held back")
	if f.incus.Pulled() != pulled {
		t.Error("the server has downloaded the image again")
	}
	for _, version := range []string{"1.2.0", "1.3.0"} {
		f.push(version)
		f.update()
	}
	if hasFirstImage() {
		t.Error("the image has outlived its restore points")
	}
}

func TestInstanceReturnsToARestorePoint(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.machine()
	r.mustApply(nas(withData, probed, values{"image": "web/1.0.0"}))
	w.must(w.incus.SetVolumeContent(incustest.DefaultPool, "nas-data", "old"))
	r.mustApply(nas(withData, probed, values{"image": "web/1.1.0"}))
	w.must(w.incus.SetVolumeContent(incustest.DefaultPool, "nas-data", "new"))
	back := nas(withData, probed, values{"image": "web/1.0.0", "restore_point": "nas-g0-1.0.0"})
	r.mustApply(back)
	r.mustBeSettled(back)
	if got, _ := w.incus.VolumeContent(incustest.DefaultPool, "nas-data"); got != "old" {
		t.Errorf("the volume has the data %q", got)
	}
}

func TestARefusedDowngradeNamesTheRestorePointOfThatVersion(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.incus.AddImage("web/2.40.0", "2.40.0")
	w.incus.AddImage("web/3.5.0", "3.5.0")
	old := keeper(values{"type": "prometheus", "image": "web/2.40.0", "params": values{"config": "scrape_configs: []"}})
	r := w.app()
	r.mustApply(old)
	r.mustApply(with(old, "image", "web/3.5.0"))

	says(t, r.plan(old).diagnostics, "Change refused", `set restore_point = "web-g0-2.40.0"`)
	r.mustApply(with(old, "restore_point", "web-g0-2.40.0"))
}
