package provider_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// diary is a stack whose service web has the server's /srv/x at /data, and writes to it at each stop.
type diary struct {
	*notes
	mu     sync.Mutex
	folder string // what /srv/x has
	copy   func() (exitCode int)
}

func runningDiary(t *testing.T, mount string) *diary {
	t.Helper()
	d := newDiary(t)
	d.mount(mount)
	d.mustApply(d.config)
	d.appends("shop-web", "/data/sub/rows", "row")
	return d
}

func newDiary(t *testing.T) *diary {
	t.Helper()
	d := &diary{notes: newNotes(t), folder: "row"}
	exec := d.incus.OnExec
	d.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] != launcher.Toolbox {
			return exec(ctx, c)
		}
		return d.useTool(c), nil
	}
	d.incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if i.Config[app.KeyService] == "web" && mounts(i, "/srv/x") {
			d.folder += " stop"
		}
		return nil
	}
	return d
}

func mounts(i incus.Instance, source string) bool {
	for _, device := range i.Devices {
		if device["source"] == source && device[app.KeyPartOf] == "" {
			return true
		}
	}
	return false
}

func (d *diary) mount(text string) { d.edit("data:/data", text) }

func (d *diary) useTool(c incustest.Command) (result incus.ExecResult) {
	d.mu.Lock()
	defer d.mu.Unlock()
	tools, _ := d.incus.Instance(c.Instance)
	source := tools.Devices[strings.TrimPrefix(c.Command[2], "/")]["source"]
	switch c.Command[1] {
	case launcher.Empty:
		if source != "/srv/x" {
			result.Stdout = []byte(launcher.Empty)
		}
	case launcher.Clear:
		d.must(d.incus.SetVolumeContent("default", source, ""))
	case launcher.Copy:
		old, _ := d.incus.VolumeContent("default", source)
		d.must(d.incus.SetVolumeContent("default", source, old+d.folder))
		result.Stdout = []byte(`{"entries":1}` + "\n")
		if d.copy != nil {
			result.ExitCode = d.copy()
		}
	}
	return result
}

// hasAllRows fails unless the service has a volume in place of the folder, with all that was written to the folder.
func (d *diary) hasAllRows() {
	d.t.Helper()
	web, _ := d.incus.Instance("shop-web")
	if got, _ := d.incus.VolumeContent("default", "shop-data"); got != d.folder || !strings.HasSuffix(got, "stop") || !mounts(web, "shop-data") {
		d.t.Errorf("the volume has %q, and the folder %q. The devices are %v", got, d.folder, web.Devices)
	}
}

func importing(config values) values {
	return with(config, "volumes", values{"data": values{"import_from": "/srv/x"}})
}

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
			d := runningDiary(t, one.before)
			d.mount(one.after)
			says(t, d.plan(d.config).diagnostics, "Change refused", one.path+" would be empty", one.advice, "start_empty")
			d.mustApply(with(d.config, "overrides", values{"web": values{"start_empty": []any{one.path}}}))
		})
	}
}

func TestVolumeTakesThePlaceOfAFolderWithoutData(t *testing.T) {
	t.Parallel()
	d := runningDiary(t, "/srv/x:/data, /srv/empty:/empty, /srv/media:/media:ro")
	d.mount("/srv/x:/data, /data/cache, /empty, /media")
	d.appliesWith(d.config, "Folder is no longer mounted", "/srv/empty", "/srv/media")
}

func TestImportThatHasServedIsNotRepeatedAfterADestroy(t *testing.T) {
	t.Parallel()
	d := runningDiary(t, "/srv/x:/data")
	d.mount("data:/data")
	finishing := func(r incustest.Request) bool {
		web, _ := d.incus.Instance("shop-web")
		return r.Method == http.MethodPut && strings.HasSuffix(r.Path, "/custom/shop-data") && web.Running() && !mounts(web, "/srv/x")
	}
	d.incus.FailNth(0, finishing, http.StatusBadRequest, "no")
	warns(t, d.apply(importing(d.config)), "Cleanup incomplete")
	d.incus.Revive()
	d.must(d.incus.SetVolumeContent("default", "shop-data", "newer"))
	d.mustNot("destroy", d.destroy())
	d.mustApply(importing(d.config))
	if got, _ := d.incus.VolumeContent("default", "shop-data"); got != "newer" {
		t.Errorf("the volume has %q", got)
	}
}

func TestImportIntoTheWrongPartOfAVolumeIsRefused(t *testing.T) {
	t.Parallel()
	d := runningDiary(t, "/srv/x:/data/sub")
	d.mount("data:/data")
	says(t, d.plan(importing(d.config)).diagnostics, "Change refused", "/data/sub would get /srv/x/sub, but has /srv/x now")
}

func TestFolderThatTheStackUsesIsImportedAfterItsLastWrite(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*diary){
		"at once": func(*diary) {},
		"after a bad version": func(d *diary) {
			says(d.t, d.apply(importing(d.set("TAG", "2.0.0-bad"))), "Rolled back", badVersion)
		},
		"after a version that has served": func(d *diary) {
			says(d.t, d.apply(importing(d.set("TAG", "1.2.0-late"))), "Rolled back", badVersion)
			d.appends("shop-web", "/data/sub/rows", "row")
			says(d.t, d.plan(d.config).diagnostics, "Change refused", "would be empty")
		},
		"after a failed copy": func(d *diary) {
			d.copy = func() int { return 1 }
			says(d.t, d.apply(importing(d.config)), "Rolled back", "import its data")
			d.copy = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := runningDiary(t, "/srv/x:/data")
			d.mount("data:/data")
			fail(d)
			if web, _ := d.incus.Instance("shop-web"); !web.Running() || !mounts(web, "/srv/x") {
				t.Fatalf("shop-web is %s, with %v", web.Status, web.Devices)
			}
			d.appliesWith(importing(d.config), "Folder is copied into a volume", "/srv/x")
			d.hasAllRows()
			d.mustBeSettled(importing(d.config))

			d.mount("/srv/x:/data")
			d.mustApply(d.config)
			d.appends("shop-web", "/data/sub/rows", "row")
			d.mount("data:/data")
			for _, config := range []values{d.config, importing(d.config)} {
				says(t, d.plan(config).diagnostics, "Change refused", "would get the earlier data of volume shop-data")
			}
		})
	}
}

func TestDataGivesWayToNoEmptyFolderOfTheServer(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"data:/data", "/srv/old:/data"} {
		d := runningDiary(t, before)
		d.mount("/srv/new:/data")
		says(t, d.apply(d.config), "Change refused", "the server's /srv/new has no files", "start_empty", "Nothing was changed")
		d.sees("shop-web", "/data/sub/rows", "row")
		d.mount("/srv/x:/data")
		d.appliesWith(d.config, "Data is not copied to the folder", "/srv/x")
	}
}

func TestFolderOfAnAppGivesWayToNoEmptyVolume(t *testing.T) {
	t.Parallel()
	w := newWorld(t, stackIncus)
	folder := values{"devices": values{"old": values{"type": "disk", "source": "/srv/x", "path": "/data"}}}
	r, beside := w.app(), values{"volumes": values{"data": values{"path": "/new"}}}
	r.mustApply(keeper(allowed, folder, values{"volumes": values{"logs": values{"path": "/logs"}}}))
	w.appends("web", "/data/sub/rows", "row")
	for _, at := range []string{"/data", "/data/sub"} {
		says(t, r.plan(keeper(allowed, values{"volumes": values{"data": values{"path": at}}})).diagnostics, "Change refused", "the server's /srv/x")
	}
	r.mustApply(keeper(allowed, folder, beside))
	w.appends("web", "/data/sub/rows", "row")
	says(t, r.plan(keeper(allowed)).diagnostics, "Change refused", "the empty volume")
	w.appends("web", "/new/sub/rows", "row")
	r.appliesWith(keeper(allowed), "Folder is no longer mounted", "/srv/x")
	r.appliesWith(keeper(allowed, folder, beside), "Data is not copied to the folder", "volume web-0-data")
}

// importingDiary returns the set-up of a diary whose file has a volume in place of a mount.
func importingDiary(mount string) func(*testing.T) *diary {
	return func(t *testing.T) *diary {
		d := runningDiary(t, mount)
		d.mount("data:/data")
		return d
	}
}

func (d *diary) checkpoint() (rewind func()) {
	stack := d.shop.checkpoint()
	folder := d.folder
	return func() {
		stack()
		d.folder = folder
	}
}

func TestImportOfAFolderConvergesAfterAKilledApply(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, 23, importingDiary("/srv/x:/data"), func(d *diary, write int) (over bool) {
		config := importing(d.config)
		if !d.killedAt(write, config) {
			return true
		}
		d.mustNot("refresh", d.refresh())
		if web, _ := d.incus.Instance("shop-web"); mounts(web, "/srv/x") { // it may have run since, as after a reboot
			d.folder += " row stop"
		}
		d.mustApply(config)
		d.hasAllRows()
		d.mustBeSettled(config)
		return false
	})
}
