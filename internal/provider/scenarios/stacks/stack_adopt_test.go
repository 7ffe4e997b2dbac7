package stacks_test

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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func adopting(config Values, folders ...any) Values { return With(config, "adopt_folders", folders) }

func adoptedDiary(t *testing.T) *Diary {
	t.Helper()
	d := RunningDiary(t, "/srv/x:/data")
	d.Config = adopting(d.Config, "/srv")
	c := d.Plan(d.Config)
	Warns(t, c.Diagnostics, "Folder is copied into a volume", "/srv/x is volume shop-srv-x", "gets no new data", "hard link")
	Warns(t, c.Diagnostics, "Copy needs space", "about 3 B for the copy of /srv/x")
	d.MustNot("apply", d.CarryOut(c))
	d.HasAdopted()
	return d
}

func TestAdoptedFolderIsRolledBackAndNeverCopiedAgain(t *testing.T) {
	t.Parallel()
	d := adoptedDiary(t)
	d.MustBeSettled(d.Config)
	d.Must(d.Incus.SetVolumeContent("default", "shop-srv-x", "newer"))
	d.OnCheck = func(instance string) bool {
		if i, _ := d.Incus.Instance(instance); strings.Contains(i.Config[app.KeyVersion], "1.1.0") {
			return d.Incus.SetVolumeContent("default", "shop-srv-x", "migrated") != nil
		}
		return true
	}
	Says(t, d.Apply(d.Set("TAG", "1.1.0")), "Rolled back", BadVersion)

	d.MustNot("destroy", d.Destroy())
	d.AppliesWith(d.Config, "Nothing is imported")
	if got, _ := d.Incus.VolumeContent("default", "shop-srv-x"); got != "newer" {
		t.Errorf("the volume has %q", got)
	}
}

func TestNoServiceGetsTheStaleDataOfAnAdoptedFolder(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*Diary) Values{
		"the argument is removed": func(d *Diary) Values { return adopting(d.Config) },
		"it is removed after a destroy": func(d *Diary) Values {
			d.MustNot("destroy", d.Destroy())
			return adopting(d.Config)
		},
		"a part is mounted without it": func(d *Diary) Values {
			d.Mount("/srv/x/sub:/data/sub:ro")
			return adopting(d.Config)
		},
		"a part would be copied": func(d *Diary) Values {
			d.Mount("/srv/x/sub:/data/sub")
			return adopting(d.Config, "/srv/x/sub")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := adoptedDiary(t)
			Says(t, d.Plan(edit(d)).Diagnostics, "Change refused", "stale data in /srv", "incus storage volume unset default shop-srv-x "+app.KeyAdopted)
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
	d.Appends("shop-web", "/data/sub/new", "new")
	d.Appends("shop-web", "/.adopted/shop-srv-x/later/a", "only on the server")
	for _, part := range []string{"app.conf", "later"} {
		d.Mount("/srv/x:/data, /srv/x/" + part + ":/part")
		Says(t, d.Plan(d.Config).Diagnostics, "Change refused", "/part would be an empty folder",
			"-C /srv/x/ ./"+part+" | incus exec", "shop-web -- tar -x -C /data`")
	}

	d.Mount("/srv/x:/data, /srv:/all:ro")
	advised := quoted(t, Texts(d.Plan(d.Config).Diagnostics), `add "(.*)" to its volumes`)
	for _, step := range []struct{ mounts, file string }{
		{"/srv:/all:ro, " + advised, "/all/x/sub/new"},
		{"/srv/x/sub/new:/new", "/new"},
		{"/srv:/all", "/all/x/sub/new"},
	} {
		d.Mount(step.mounts)
		d.AppliesWithout(d.Config, "no new data")
		d.Sees("shop-web", step.file, "new")
	}

	d.MustNot("destroy", d.Destroy())
	d.MustApply(d.Config)
	d.Sees("shop-web", "/all/x/sub/new", "new")
	d.MustBeSettled(d.Config)
}

func TestReturnToBeforeAnAdoptionLeavesItsVolume(t *testing.T) {
	t.Parallel()
	d := RunningDiary(t, "/srv/x:/data")
	repository := backuptest.NewRepository()
	o := d.RunningOffsite(repository)
	d.Config = BackedUp(d.Config, "exclude", []any{"/srv/x"})
	d.MustApply(d.Set("TAG", "1.1.0"))
	d.Must(o.BackUpNow())
	point := d.Incus.SnapshotsOn("", "default", "shop-db")[0]
	d.MustApply(adopting(d.Set("TAG", "1.1.0"), "/srv"))

	for _, to := range []struct{ tag, point string }{{"1.0.0", point}, {"1.1.0", app.BackupPoint(repository.Snapshots()[0].ID)}} {
		d.Appends("shop-db", "/db/rows", "later")
		d.MustNot("refresh", d.Refresh())
		d.AppliesWith(With(adopting(d.Set("TAG", to.tag), "/srv"), "restore_point", to.point), "shop-srv-x is not part of", "keeps its present data")
		d.HasAdopted()
		d.Sees("shop-db", "/db/rows", "")
	}
}

func TestImportOfADatabaseNeedsItsAnonymousVolume(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Incus.AddContainerImage(FollowedServer, "postgres:16", app.ImageConfig{
		Command: []string{"postgres"}, Env: map[string]string{"PGDATA": "/pg/data", "PG_MAJOR": "16"}, Volumes: []string{"/pg/data"},
	})
	var filled sync.Map
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (result incus.ExecResult, err error) {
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
		s.Write("compose.yaml", "{volumes: {db: , more: }, services: {db: {image: registry.example.net/postgres:16, volumes: ["+source+":/pg, more:/more]}}}")
	}
	from := Values{"import_from": "/srv/old"}

	mount("db")
	Says(t, s.Plan(With(s.Config, "volumes", Values{"more": from})).Diagnostics, "Change refused", "the database of service db would start empty")
	outer := With(s.Config, "volumes", Values{"db": from})
	Warns(t, s.Plan(outer).Diagnostics, "Data is not imported", "anonymous volume")
	refused := s.Apply(outer)
	Says(t, refused, "Change refused", "/pg/data has no files after the import")
	s.MustApply(With(outer, "overrides", Values{"db": Values{"start_empty": []any{quoted(t, Texts(refused), `start_empty = \["(.*?)"`)}}}))

	key := quoted(t, Texts(refused), `set "(.*?)" = \{ import_from`)
	inner := With(s.Config, "volumes", Values{key: Values{"import_from": "/srv/anonymous"}})
	Warns(t, s.Plan(inner).Diagnostics, "Nothing is imported", "/srv/anonymous is not read")
	Says(t, s.Plan(With(s.Config, "volumes", Values{key: Values{"size": "1GiB"}})).Diagnostics, "Change refused", `Move its size and pool to "db"`)

	s.MustNot("destroy", s.Destroy())
	mount("/srv/pg")
	inner = With(inner, "name", "other")
	inner = adopting(inner, quoted(t, Texts(s.Plan(inner).Diagnostics), `a part of a volume, set adopt_folders = \["(.*?)"`))
	s.AppliesWithout(inner, "Data is not imported")
	s.MustBeSettled(inner)
}

func TestFailedAdoptionReturnsToTheFolder(t *testing.T) {
	t.Parallel()
	d := RunningDiary(t, "/srv/x:/data")
	Says(t, d.Apply(adopting(d.Set("TAG", "2.0.0-bad"), "/srv")), "Rolled back", BadVersion)
	d.MustApply(d.Set("TAG", "1.1.0"))
	d.MustApply(adopting(d.Config, "/srv"))
	d.HasAdopted()
}

func TestKilledAdoptionLosesNoWrite(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 17, func(t *testing.T) *Diary { t.Helper(); return RunningDiary(t, "/srv/x:/data") }, func(d *Diary, write int) bool {
		killed := d.KilledAt(write, adopting(d.Config, "/srv"))
		d.MustApply(adopting(d.Config, "/srv"))
		d.HasAdopted()
		return !killed
	})
}

func TestFolderThatTwoStacksMountStaysAFolder(t *testing.T) {
	t.Parallel()
	other := func(d *Diary, mount string) Values {
		return Values{"name": "other", "contents": []any{"services: {a: {image: registry.example.net/web:1.0.0, restart: always, volumes: ['" + mount + "']}}"}}
	}
	const why = "/srv/x is a volume of stack shop, but other uses /srv/x/sub"

	for name, story := range map[string]func(*testing.T){
		"the other one was first": func(t *testing.T) {
			d := RunningDiary(t, "/srv/x:/data")
			d.Stack().MustApply(other(d, "/srv/x/sub:/a:ro"))
			d.Configure(Values{})
			Says(t, d.Plan(adopting(d.Config, "/srv")).Diagnostics, "Change refused", why, "name: shop-srv-x")
		},
		"the other one comes later": func(t *testing.T) {
			d := adoptedDiary(t)
			d.Configure(Values{})
			Says(t, d.Stack().Plan(other(d, "/srv/x/sub:/a")).Diagnostics, "Change refused", why)
			Warns(t, d.Stack().Plan(other(d, "/srv:/a:ro")).Diagnostics, "Folder gets no new data", "other mounts /srv")
		},
		"the other one comes after a destroy": func(t *testing.T) {
			d := adoptedDiary(t)
			d.MustNot("destroy", d.Destroy())
			for _, config := range []Values{other(d, "/srv/x/sub:/a"), adopting(other(d, "/srv/x:/a"), "/srv"), adopting(other(d, "/srv:/a"), "/srv")} {
				d.Configure(Values{})
				Says(t, d.Stack().Plan(config).Diagnostics, "Change refused", "stale data in /srv", "volume shop-srv-x has taken the place of /srv/x")
			}
		},
		"both are in one plan": func(t *testing.T) {
			d := RunningDiary(t, "/srv/x:/data")
			d.MustNot("plan", d.Stack().Plan(other(d, "/srv/x/sub:/a")).Diagnostics)
			Says(t, d.PlanOnce(adopting(d.Config, "/srv")).Diagnostics, "Change refused", why)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			story(t)
		})
	}
}

func TestDatabaseInAFolderIsAWarningOnlyAtFirst(t *testing.T) {
	t.Parallel()
	const title = "Database outside restore points"
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "db:/data", "/srv/db:/data", 1))
	s.AppliesWith(s.Tag("1.0.0"), title, `adopt_folders = ["/srv/db"]`)
	s.AppliesWithout(With(s.Tag("1.1.0"), "rollout", Values{"unrestored": []any{"/srv/db"}}), title)
}

func TestImportFromDockerFindsTheVolumeOfTheProject(t *testing.T) {
	t.Parallel()
	for folder, edit := range map[string][]string{
		"shop_data":  {"", ""},
		"store_data": {"services:", "name: store\nservices:"},
		"own":        {"{data: ,", "{data: {name: own},"},
	} {
		n := NewNotes(t)
		n.Edit(edit...)
		fromDocker := Values{"import_from": "docker"}
		Mentions(t, n.Plan(With(n.Config, "volumes", Values{"data": fromDocker})).Diagnostics, "/var/lib/docker/volumes/"+folder+"/_data")
		Says(t, n.Plan(With(n.Config, "volumes", Values{"./config": fromDocker})).Diagnostics, "Change refused", "only for a named volume")
	}
}

func TestFolderWithTheNameOfAFileIsAdoptedIfItIsNamed(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "db:/data", "/srv/db:/data, /srv/seafile:/shared", 1))
	Warns(t, s.Plan(adopting(s.Config, "/srv", "/srv/seafile")).Diagnostics, "Folders and volumes", "/srv/seafile is the new volume shop-srv-seafile")
}

func TestFolderIsNotCopiedOnAnotherNode(t *testing.T) {
	t.Parallel()
	s := NewShop(t, HomeCluster...)
	s.Write("compose.yaml", strings.Replace(ShopFile, "db:/data", "/srv/db:/data", 1))
	s.MustApply(s.On("m1"))
	Says(t, s.Plan(adopting(s.On("m2"), "/srv")).Diagnostics, "Change refused", "/srv/db of node m1", "copied on node m2")
	s.MustNot("plan", s.Plan(adopting(s.On("m1"), "/srv")).Diagnostics)
}
