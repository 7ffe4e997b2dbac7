package provider_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// owner returns a stateless App whose restore points have the data of the App db.
func owner(version string, changes ...Values) Values {
	own := Values{"name": "wiki", "image": "web/" + version, "upstreams": Values{"db": Values{"app": "db", "restore": true}}}
	return Counted(1, append([]Values{own}, changes...)...)
}

// updatedOwner returns the App wiki after an update from 1.0.0 to 1.1.0. Its database had the data "old", and now has "new".
func updatedOwner(t *testing.T) (w *World, db, wiki *TestResource) {
	t.Helper()
	w = NewWorld(t)
	db, wiki = w.App(), w.App()
	db.MustApply(stateful("db", "1.0.0"))
	wiki.MustApply(owner("1.0.0"))
	w.WriteDB("old")
	wiki.MustApply(owner("1.1.0"))
	w.WriteDB("new")
	return w, db, wiki
}

var firstPoint = Values{"restore_point": "wiki-g0-1.0.0"}

func TestRestoreIsSetWithoutANewInstanceAndImpliesRecreate(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	db, wiki := w.App(), w.App()
	db.MustApply(stateful("db", "1.0.0"))
	silenced := Values{"upstreams": Values{"db": Values{"app": "db", "restore": false}}}
	wiki.MustApply(owner("1.0.0", silenced))
	c := wiki.Plan(owner("1.1.0", silenced))
	if c.Expect(t, "rollout_plan.strategy", "blue-green"); strings.Contains(Texts(c.Diagnostics), "data of upstream") {
		t.Errorf("restore = false has a warning:\n%s", Texts(c.Diagnostics))
	}

	wiki.MustApply(owner("1.0.0"))
	wiki.MustBeSettled(owner("1.0.0"))
	w.Has("db", "wiki-g0")
	c = wiki.Plan(owner("1.1.0"))
	c.Expect(t, "rollout_plan.strategy", "recreate")
	Warns(t, c.Diagnostics, "will be down", "Upstream App db also stops")
	w.MustNot("apply", wiki.CarryOut(c))
	w.Has("db", "wiki")
	wiki.MustBeSettled(owner("1.1.0"))
	db.MustBeSettled(stateful("db", "1.0.0"))
}

func TestPlanRefusesAnUpstreamThatTheSameApplyCreatesWithoutVolumes(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.MustNot("plan", w.App().Plan(Counted(1, Values{"name": "db"})).Diagnostics)
	Says(t, w.App().Plan(owner("1.0.0")).Diagnostics, "Change refused", `upstream App "db" has restore = true, but it has no volumes`)
}

func TestRestorePointActsOnce(t *testing.T) {
	t.Parallel()
	w, db, wiki := updatedOwner(t)
	data, diagnostics := w.AppData("wiki")
	w.MustNot("read", diagnostics)
	listed := fmt.Sprint(Fields(data)["restore_points"])
	for _, part := range []string{`<"wiki-g0-1.0.0">`, `<"web/1.0.0">`, `<"default/db-0-data">`} {
		if !strings.Contains(listed, part) {
			t.Errorf("the data source doesn't list %s: %s", part, listed)
		}
	}
	Warns(t, wiki.Plan(owner("1.0.0")).Diagnostics, "Restore point available", `restore_point = "wiki-g0-1.0.0"`)
	Says(t, wiki.Plan(owner("1.1.0", firstPoint)).Diagnostics, "Change refused", `Set image = "web/1.0.0"`)
	wiki.Plan(owner("1.0.0", Values{"restore_point": Later{}})).Expect(t, "id", "default/wiki")

	c := wiki.Plan(owner("1.0.0", firstPoint))
	Warns(t, c.Diagnostics, "Data will be restored", "the data of db, wiki returns to 2027-01-15", "wiki-g1-1.1.0")
	state, private := wiki.State, wiki.Private
	w.MustNot("apply", wiki.CarryOut(c))
	w.ExpectDB("old")
	wiki.MustBeSettled(owner("1.0.0", firstPoint))
	db.MustBeSettled(stateful("db", "1.0.0"))

	w.WriteDB("old and more")
	wiki.State, wiki.Private = state, private // Terraform could not save the state
	w.MustNot("refresh", wiki.Refresh())
	wiki.MustApply(owner("1.0.0", firstPoint))
	wiki.MustApply(owner("1.0.0", firstPoint, Values{"environment": Values{"LOG": "debug"}}))
	wiki.MustApply(owner("1.0.0"))
	w.ExpectDB("old and more")
}

func TestRestorePointIsOnlyRecordedByACreateOrAnImport(t *testing.T) {
	t.Parallel()
	w, _, _ := updatedOwner(t)
	imported := w.App()
	w.MustNot("import", imported.ImportBy("wiki", nil))
	w.MustNot("refresh", imported.Refresh())
	for _, r := range []*TestResource{imported, w.App()} {
		c := r.Plan(owner("1.1.0", firstPoint))
		Warns(t, c.Diagnostics, "Argument has no effect", "only recorded")
		w.MustNot("apply", r.CarryOut(c))
		r.MustBeSettled(owner("1.1.0", firstPoint))
		w.ExpectDB("new")
		w.MustNot("destroy", r.Destroy())
	}
}

func TestRestorePointNeedsData(t *testing.T) {
	t.Parallel()
	_, r := served(t)
	Says(t, r.Plan(Web(Values{"restore_point": "web-g0-1.0.0"})).Diagnostics, "Change refused", "has no restore points")
}

func TestRestorePointKeepsItsImageAndHoldsBackTheTag(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType, WithData)
	first, _ := f.Incus.Instance("web")
	hasFirstImage := func() bool {
		images, err := f.Incus.Client(t).GetImages(t.Context())
		f.Must(err)
		return slices.ContainsFunc(images, func(i incus.Image) bool { return i.Fingerprint == first.Config[app.KeyImage] })
	}
	f.Push("1.1.0")
	if f.Update(); !hasFirstImage() {
		t.Error("the image of the restore point was deleted")
	}
	pulled := f.Incus.Pulled()
	f.Config["restore_point"] = "web-g0-1.0.0"
	f.Update()
	f.Runs(first.Config[app.KeyDigest])
	Warns(t, f.Stays(), "Update held back")
	if f.Incus.Pulled() != pulled {
		t.Error("the server has downloaded the image again")
	}
	for _, version := range []string{"1.2.0", "1.3.0"} {
		f.Push(version)
		f.Update()
	}
	if hasFirstImage() {
		t.Error("the image has outlived its restore points")
	}
}

func TestInstanceReturnsToARestorePoint(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.Machine()
	r.MustApply(Nas(WithData, Probed, Values{"image": "web/1.0.0"}))
	w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, "nas-data", "old"))
	r.MustApply(Disposable(Nas(WithData, Probed, Values{"image": "web/1.1.0"})))
	w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, "nas-data", "new"))
	back := Disposable(Nas(WithData, Probed, Values{"image": "web/1.0.0", "restore_point": "nas-g0-1.0.0"}))
	r.MustApply(back)
	r.MustBeSettled(back)
	if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, "nas-data"); got != "old" {
		t.Errorf("the volume has the data %q", got)
	}
}

func TestARefusedDowngradeNamesTheRestorePointOfThatVersion(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Incus.AddImage("web/2.40.0", "2.40.0")
	w.Incus.AddImage("web/3.5.0", "3.5.0")
	old := Keeper(Values{"type": "prometheus", "image": "web/2.40.0", "params": Values{"config": "scrape_configs: []"}})
	r := w.App()
	r.MustApply(old)
	r.MustApply(With(old, "image", "web/3.5.0"))

	Says(t, r.Plan(old).Diagnostics, "Change refused", `set restore_point = "web-g0-2.40.0"`)
	r.MustApply(With(old, "restore_point", "web-g0-2.40.0"))
}
