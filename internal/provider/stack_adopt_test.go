package provider_test

import (
	"context"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func adopting(config values, folders ...any) values { return with(config, "adopt_folders", folders) }

// hasAdopted fails unless the service has a volume in place of the folder, with all that was written to the folder.
func (d *diary) hasAdopted() {
	d.t.Helper()
	web, _ := d.incus.Instance("shop-web")
	if got, _ := d.incus.VolumeContent("default", "shop-srv-x"); got != d.folder || !mounts(web, "shop-srv-x") {
		d.t.Errorf("the volume has %q, and the folder %q. The devices are %v", got, d.folder, web.Devices)
	}
}

func adoptedDiary(t *testing.T) *diary {
	t.Helper()
	d := runningDiary(t, "/srv/x:/data")
	d.config = adopting(d.config, "/srv")
	c := d.plan(d.config)
	warns(t, c.diagnostics, "Folder is copied into a volume", "/srv/x is volume shop-srv-x", "gets no new data", "hard link")
	warns(t, c.diagnostics, "Copy needs space", "about 3 B for the copy of /srv/x")
	d.mustNot("apply", d.carryOut(c))
	d.hasAdopted()
	return d
}

func TestAdoptedFolderIsRolledBackAndNeverCopiedAgain(t *testing.T) {
	t.Parallel()
	d := adoptedDiary(t)
	d.mustBeSettled(d.config)
	d.must(d.incus.SetVolumeContent("default", "shop-srv-x", "newer"))
	d.onCheck = func(instance string) bool {
		if i, _ := d.incus.Instance(instance); strings.Contains(i.Config[app.KeyVersion], "1.1.0") {
			return d.incus.SetVolumeContent("default", "shop-srv-x", "migrated") != nil
		}
		return true
	}
	says(t, d.apply(d.set("TAG", "1.1.0")), "Rolled back", badVersion)

	d.mustNot("destroy", d.destroy())
	d.appliesWith(d.config, "Nothing is imported")
	if got, _ := d.incus.VolumeContent("default", "shop-srv-x"); got != "newer" {
		t.Errorf("the volume has %q", got)
	}
}

func TestNoServiceGetsTheStaleDataOfAnAdoptedFolder(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*diary) values{
		"the argument is removed": func(d *diary) values { return adopting(d.config) },
		"it is removed after a destroy": func(d *diary) values {
			d.mustNot("destroy", d.destroy())
			return adopting(d.config)
		},
		"a part is mounted without it": func(d *diary) values {
			d.mount("/srv/x/sub:/data/sub:ro")
			return adopting(d.config)
		},
		"a part would be copied": func(d *diary) values {
			d.mount("/srv/x/sub:/data/sub")
			return adopting(d.config, "/srv/x/sub")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := adoptedDiary(t)
			says(t, d.plan(edit(d)).diagnostics, "Change refused", "stale data in /srv", "incus storage volume unset default shop-srv-x "+app.KeyAdopted)
		})
	}
}

// quoted returns the part of a message that the group of a pattern matches.
func quoted(t *testing.T, message, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(message)
	if match == nil {
		t.Fatalf("%s is missing in:\n%s", pattern, message)
	}
	return match[1]
}

func TestAdoptedFolderStaysItsVolumeHoweverItIsMounted(t *testing.T) {
	t.Parallel()
	d := adoptedDiary(t)
	d.appends("shop-web", "/data/sub/new", "new")
	d.appends("shop-web", "/.adopted/shop-srv-x/later/a", "only on the server")
	for _, part := range []string{"app.conf", "later"} {
		d.mount("/srv/x:/data, /srv/x/" + part + ":/part")
		says(t, d.plan(d.config).diagnostics, "Change refused", "/part would be an empty folder",
			"-C /srv/x/ ./"+part+" | incus exec", "shop-web -- tar -x -C /data`")
	}

	d.mount("/srv/x:/data, /srv:/all:ro")
	advised := quoted(t, texts(d.plan(d.config).diagnostics), `add "(.*)" to its volumes`)
	for _, step := range []struct{ mounts, file string }{
		{"/srv:/all:ro, " + advised, "/all/x/sub/new"},
		{"/srv/x/sub/new:/new", "/new"},
		{"/srv:/all", "/all/x/sub/new"},
	} {
		d.mount(step.mounts)
		d.appliesWithout(d.config, "no new data")
		d.sees("shop-web", step.file, "new")
	}

	d.mustNot("destroy", d.destroy())
	d.mustApply(d.config)
	d.sees("shop-web", "/all/x/sub/new", "new")
	d.mustBeSettled(d.config)
}

func TestReturnToBeforeAnAdoptionLeavesItsVolume(t *testing.T) {
	t.Parallel()
	d := runningDiary(t, "/srv/x:/data")
	repository := backuptest.NewRepository()
	o := d.runningOffsite(repository)
	d.config = backedUp(d.config)
	d.mustApply(d.set("TAG", "1.1.0"))
	d.must(o.backUpNow())
	point := d.incus.SnapshotsOn("", "default", "shop-db")[0]
	d.mustApply(adopting(d.set("TAG", "1.1.0"), "/srv"))

	for _, to := range []struct{ tag, point string }{{"1.0.0", point}, {"1.1.0", app.BackupPoint(repository.Snapshots()[0].ID)}} {
		d.appends("shop-db", "/db/rows", "later")
		d.mustNot("refresh", d.refresh())
		d.appliesWith(with(adopting(d.set("TAG", to.tag), "/srv"), "restore_point", to.point), "shop-srv-x is not part of", "keeps its present data")
		d.hasAdopted()
		d.sees("shop-db", "/db/rows", "")
	}
}

func TestImportOfADatabaseNeedsItsAnonymousVolume(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.incus.AddContainerImage(followedServer, "postgres:16", app.ImageConfig{
		Command: []string{"postgres"}, Env: map[string]string{"PGDATA": "/pg/data", "PG_MAJOR": "16"}, Volumes: []string{"/pg/data"},
	})
	var filled sync.Map
	exec := s.incus.OnExec
	s.incus.OnExec = func(ctx context.Context, c incustest.Command) (result incus.ExecResult, err error) {
		if c.Command[0] != launcher.Toolbox {
			return exec(ctx, c)
		}
		if _, has := filled.Load(c.Command[2]); c.Command[1] == launcher.Empty && !has {
			result.Stdout = []byte(launcher.Empty)
		}
		if c.Command[1] == launcher.Copy {
			filled.Store(c.Command[2], true)
			result.Stdout = []byte(`{"entries":1}` + "\n")
		}
		return result, nil
	}
	mount := func(source string) {
		s.write("compose.yaml", "{volumes: {db: , more: }, services: {db: {image: registry.example.net/postgres:16, volumes: ["+source+":/pg, more:/more]}}}")
	}
	from := values{"import_from": "/srv/old"}

	mount("db")
	warns(t, s.plan(with(s.config, "volumes", values{"more": from})).diagnostics, "Data is not imported", "the database of service db starts empty")
	outer := with(s.config, "volumes", values{"db": from})
	warns(t, s.plan(outer).diagnostics, "Data is not imported", "anonymous volume")
	refused := s.apply(outer)
	says(t, refused, "Change refused", "/pg/data has no files after the import")
	s.mustApply(with(outer, "overrides", values{"db": values{"start_empty": []any{quoted(t, texts(refused), `start_empty = \["(.*?)"`)}}}))

	key := quoted(t, texts(refused), `set "(.*?)" = \{ import_from`)
	inner := with(s.config, "volumes", values{key: values{"import_from": "/srv/anonymous"}})
	warns(t, s.plan(inner).diagnostics, "Nothing is imported", "/srv/anonymous is not read")
	says(t, s.plan(with(s.config, "volumes", values{key: values{"size": "1GiB"}})).diagnostics, "Change refused", `Move its size and pool to "db"`)

	s.mustNot("destroy", s.destroy())
	mount("/srv/pg")
	inner = with(inner, "name", "other")
	inner = adopting(inner, quoted(t, texts(s.plan(inner).diagnostics), `a part of a volume, set adopt_folders = \["(.*?)"`))
	s.appliesWithout(inner, "Data is not imported")
	s.mustBeSettled(inner)
}

func TestFailedAdoptionReturnsToTheFolder(t *testing.T) {
	t.Parallel()
	d := runningDiary(t, "/srv/x:/data")
	says(t, d.apply(adopting(d.set("TAG", "2.0.0-bad"), "/srv")), "Rolled back", badVersion)
	d.mustApply(d.set("TAG", "1.1.0"))
	d.mustApply(adopting(d.config, "/srv"))
	d.hasAdopted()
}

func TestKilledAdoptionLosesNoWrite(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, 17, func(t *testing.T) *diary { t.Helper(); return runningDiary(t, "/srv/x:/data") }, func(d *diary, write int) bool {
		killed := d.killedAt(write, adopting(d.config, "/srv"))
		d.mustApply(adopting(d.config, "/srv"))
		d.hasAdopted()
		return !killed
	})
}

func TestFolderThatTwoStacksMountStaysAFolder(t *testing.T) {
	t.Parallel()
	other := func(d *diary, mount string) values {
		return values{"name": "other", "contents": []any{"services: {a: {image: registry.example.net/web:1.0.0, restart: always, volumes: ['" + mount + "']}}"}}
	}
	const why = "/srv/x is a volume of stack shop, but other uses /srv/x/sub"

	for name, story := range map[string]func(*testing.T){
		"the other one was first": func(t *testing.T) {
			d := runningDiary(t, "/srv/x:/data")
			d.stack().mustApply(other(d, "/srv/x/sub:/a:ro"))
			d.configure(values{})
			says(t, d.plan(adopting(d.config, "/srv")).diagnostics, "Change refused", why, "name: shop-srv-x")
		},
		"the other one comes later": func(t *testing.T) {
			d := adoptedDiary(t)
			d.configure(values{})
			says(t, d.stack().plan(other(d, "/srv/x/sub:/a")).diagnostics, "Change refused", why)
			warns(t, d.stack().plan(other(d, "/srv:/a:ro")).diagnostics, "Folder gets no new data", "other mounts /srv")
		},
		"the other one comes after a destroy": func(t *testing.T) {
			d := adoptedDiary(t)
			d.mustNot("destroy", d.destroy())
			for _, config := range []values{other(d, "/srv/x/sub:/a"), adopting(other(d, "/srv/x:/a"), "/srv"), adopting(other(d, "/srv:/a"), "/srv")} {
				d.configure(values{})
				says(t, d.stack().plan(config).diagnostics, "Change refused", "stale data in /srv", "volume shop-srv-x has taken the place of /srv/x")
			}
		},
		"both are in one plan": func(t *testing.T) {
			d := runningDiary(t, "/srv/x:/data")
			d.mustNot("plan", d.stack().plan(other(d, "/srv/x/sub:/a")).diagnostics)
			says(t, d.planOnce(adopting(d.config, "/srv")).diagnostics, "Change refused", why)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			story(t)
		})
	}
}

func TestDatabaseInAFolderIsAWarningInEachUpdate(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "db:/data", "/srv/db:/data", 1))
	for _, tag := range []string{"1.0.0", "1.1.0"} {
		s.appliesWith(s.tag(tag), "Database outside restore points", `adopt_folders = ["/srv/db"]`)
	}
}

func TestImportFromDockerFindsTheVolumeOfTheProject(t *testing.T) {
	t.Parallel()
	for folder, edit := range map[string][]string{
		"shop_data":  {"", ""},
		"store_data": {"services:", "name: store\nservices:"},
		"own":        {"{data: ,", "{data: {name: own},"},
	} {
		n := newNotes(t)
		n.edit(edit...)
		fromDocker := values{"import_from": "docker"}
		mentions(t, n.plan(with(n.config, "volumes", values{"data": fromDocker})).diagnostics, "/var/lib/docker/volumes/"+folder+"/_data")
		says(t, n.plan(with(n.config, "volumes", values{"./config": fromDocker})).diagnostics, "Change refused", "only for a named volume")
	}
}

func TestFolderWithTheNameOfAFileIsAdoptedIfItIsNamed(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "db:/data", "/srv/db:/data, /srv/seafile:/shared", 1))
	warns(t, s.plan(adopting(s.config, "/srv", "/srv/seafile")).diagnostics, "Folders and volumes", "/srv/seafile is the new volume shop-srv-seafile")
}

func TestFolderIsNotCopiedOnAnotherNode(t *testing.T) {
	t.Parallel()
	s := newShop(t, homeCluster...)
	s.write("compose.yaml", strings.Replace(shopFile, "db:/data", "/srv/db:/data", 1))
	s.mustApply(s.on("m1"))
	says(t, s.plan(adopting(s.on("m2"), "/srv")).diagnostics, "Change refused", "/srv/db of node m1", "copied on node m2")
	s.mustNot("plan", s.plan(adopting(s.on("m1"), "/srv")).diagnostics)
}
