package stacks_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestFolderOfTheServerGivesWayToNoEmptyVolume(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct{ before, after, path, advice string }{
		"a named volume":      {"/srv/x:/data", "data:/data", "/data", `volumes = { "data" = { import_from = "/srv/x" } }`},
		"a relative folder":   {"/srv/x:/data", "./data:/data", "/data", `volumes = { "./data" = { import_from = "/srv/x" } }`},
		"an anonymous volume": {"/srv/x:/data", "/data", "/data", `volumes = { "web-data" = { import_from = "/srv/x" } }`},
		"a volume below":      {"/srv/x:/data", "/srv/x:/data, data:/data/sub", "/data/sub", `import_from = "/srv/x/sub"`},
		"a parent":            {"/srv/x/sub:/data/sub", "data:/data", "/data/sub", `import_from = "/srv/x" }`},
		"another parent":      {"/srv/x:/data/sub", "data:/data", "/data/sub", "mount a new volume at /data/sub"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := RunningDiary(t, one.before)
			d.Mount(one.after)
			Says(t, d.Plan(d.Config).Diagnostics, "Change refused", one.path+" would be empty", one.advice, "start_empty")
			d.MustApply(With(d.Config, "overrides", Values{"web": Values{"start_empty": []any{one.path}}}))
		})
	}
}

func TestVolumeTakesThePlaceOfAFolderWithoutData(t *testing.T) {
	t.Parallel()
	d := RunningDiary(t, "/srv/x:/data, /srv/empty:/empty, /srv/media:/media:ro")
	d.Mount("/srv/x:/data, /data/cache, /empty, /media")
	d.AppliesWith(d.Config, "Folder is no longer mounted", "/srv/empty", "/srv/media")
}

func TestImportThatHasServedIsNotRepeatedAfterADestroy(t *testing.T) {
	t.Parallel()
	d := RunningDiary(t, "/srv/x:/data")
	d.Mount("data:/data")
	finishing := func(r incustest.Request) bool {
		web, _ := d.Incus.Instance("shop-web")
		return r.Method == http.MethodPut && strings.HasSuffix(r.Path, "/custom/shop-data") && web.Running() && !Mounts(web, "/srv/x")
	}
	d.Incus.FailNth(0, finishing, http.StatusBadRequest, "no")
	Warns(t, d.Apply(Importing(d.Config)), "Cleanup incomplete")
	d.Incus.Revive()
	d.Must(d.Incus.SetVolumeContent("default", "shop-data", "newer"))
	d.MustNot("destroy", d.Destroy())
	d.MustApply(Importing(d.Config))
	if got, _ := d.Incus.VolumeContent("default", "shop-data"); got != "newer" {
		t.Errorf("the volume has %q", got)
	}
}

func TestImportIntoTheWrongPartOfAVolumeIsRefused(t *testing.T) {
	t.Parallel()
	d := RunningDiary(t, "/srv/x:/data/sub")
	d.Mount("data:/data")
	Says(t, d.Plan(Importing(d.Config)).Diagnostics, "Change refused", "/data/sub would get /srv/x/sub, but has /srv/x now")
}

func TestFolderThatTheStackUsesIsImportedAfterItsLastWrite(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*Diary){
		"at once": func(*Diary) {},
		"after a bad version": func(d *Diary) {
			Says(d.T, d.Apply(Importing(d.Set("TAG", "2.0.0-bad"))), "Rolled back", BadVersion)
		},
		"after a version that has served": func(d *Diary) {
			Says(d.T, d.Apply(Importing(d.Set("TAG", "1.2.0-late"))), "Rolled back", BadVersion)
			d.Appends("shop-web", "/data/sub/rows", "row")
			Says(d.T, d.Plan(d.Config).Diagnostics, "Change refused", "may be outdated or incomplete")
		},
		"after a failed copy": func(d *Diary) {
			d.Copy = func() int { return 1 }
			Says(d.T, d.Apply(Importing(d.Config)), "Rolled back", "import its data")
			d.Copy = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := RunningDiary(t, "/srv/x:/data")
			d.Mount("data:/data")
			fail(d)
			if web, _ := d.Incus.Instance("shop-web"); !web.Running() || !Mounts(web, "/srv/x") {
				t.Fatalf("shop-web is %s, with %v", web.Status, web.Devices)
			}
			d.AppliesWith(Importing(d.Config), "Folder is copied into a volume", "/srv/x")
			d.HasAllRows()
			d.MustBeSettled(Importing(d.Config))

			d.Mount("/srv/x:/data")
			d.MustApply(d.Config)
			d.Appends("shop-web", "/data/sub/rows", "row")
			d.Mount("data:/data")
			for _, config := range []Values{d.Config, Importing(d.Config)} {
				Says(t, d.Plan(config).Diagnostics, "Change refused", "would get the earlier data of volume shop-data")
			}
		})
	}
}

func TestDataGivesWayToNoEmptyFolderOfTheServer(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"data:/data", "/srv/old:/data"} {
		d := RunningDiary(t, before)
		d.Mount("/srv/new:/data")
		Says(t, d.Apply(d.Config), "Change refused", "the server's /srv/new has no files", "start_empty", "Nothing was changed")
		d.Sees("shop-web", "/data/sub/rows", "row")
		d.Mount("/srv/x:/data")
		d.AppliesWith(d.Config, "Data is not copied to the folder", "/srv/x")
	}
}

func TestFolderOfAnAppGivesWayToNoEmptyVolume(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, StackIncus)
	folder := Values{"devices": Values{"old": Values{"type": "disk", "source": "/srv/x", "path": "/data"}}}
	r, beside := w.App(), Values{"volumes": Values{"data": Values{"path": "/new"}}}
	r.MustApply(Keeper(Allowed, folder, Values{"volumes": Values{"logs": Values{"path": "/logs"}}}))
	w.Appends("web", "/data/sub/rows", "row")
	for _, at := range []string{"/data", "/data/sub"} {
		Says(t, r.Plan(Keeper(Allowed, Values{"volumes": Values{"data": Values{"path": at}}})).Diagnostics, "Change refused", "the server's /srv/x")
	}
	r.MustApply(Keeper(Allowed, folder, beside))
	w.Appends("web", "/data/sub/rows", "row")
	Says(t, r.Plan(Keeper(Allowed)).Diagnostics, "Change refused", "the empty volume")
	w.Appends("web", "/new/sub/rows", "row")
	r.AppliesWith(Keeper(Allowed), "Folder is no longer mounted", "/srv/x")
	r.AppliesWith(Keeper(Allowed, folder, beside), "Data is not copied to the folder", "volume web-0-data")
}

func TestImportOfAFolderConvergesAfterAKilledApply(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 23, ImportingDiary("/srv/x:/data"), func(d *Diary, write int) (over bool) {
		config := Importing(d.Config)
		if !d.KilledAt(write, config) {
			return true
		}
		d.MustNot("refresh", d.Refresh())
		if web, _ := d.Incus.Instance("shop-web"); Mounts(web, "/srv/x") { // it may have run since, as after a reboot
			d.Folder += " row stop"
		}
		d.MustApply(config)
		d.HasAllRows()
		d.MustBeSettled(config)
		return false
	})
}
