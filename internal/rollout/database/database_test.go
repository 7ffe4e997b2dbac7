package database_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

var began = time.Unix(1_800_000_000, 0)

// files is a fake Server. It maps each file's path to the file's age at the start of the instance.
type files map[string]time.Duration

func (f files) FileTimes(_ context.Context, _ incus.FileTree, patterns []string) (map[string]time.Time, error) {
	all := map[string]time.Time{}
	for name, age := range f {
		for _, pattern := range patterns {
			if matches, _ := path.Match(pattern, name); matches {
				all[name] = began.Add(-age)
			}
		}
	}
	return all, nil
}

func (files) GetImageRuntime(context.Context, string) (*incus.ImageRuntime, error) {
	return &incus.ImageRuntime{}, nil
}

// container builds an instance from a list of words: variables such as A=1, mounts such as db:/data, and the word "service".
func container(text string) *inventory.Instance {
	if text == "" {
		return nil
	}
	i := &inventory.Instance{LastStart: began.Add(time.Millisecond), Config: map[string]string{}, Devices: map[string]map[string]string{}}
	for word := range strings.FieldsSeq(text) {
		if name, value, is := strings.Cut(word, "="); is {
			i.Config["environment."+name] = value
		} else if source, at, is := strings.Cut(word, ":"); !is {
			i.Config[app.KeyService] = "db"
		} else if path.IsAbs(source) {
			i.Devices[at] = map[string]string{"type": "disk", "source": source, "path": at}
		} else {
			i.Devices[at] = map[string]string{"type": "disk", "source": source, "path": at, "pool": "default"}
		}
	}
	return i
}

func TestNewDatabaseFailsWhereThereWasOne(t *testing.T) {
	const (
		pg17, pg18 = "PG_MAJOR=17 PGDATA=/pg/data ", "PG_MAJOR=18 PGDATA=/pg/18/docker "
		usual      = pg17 + "db:/pg/data"
		maria      = "MARIADB_VERSION=11.8 db:/var/lib/mysql"
		witness    = "/pg/data/PG_VERSION"
		had        = "the old instance has had one"
	)
	fresh := files{witness: 0}
	for name, c := range map[string]struct {
		old, next string
		files     files
		empty     []string
		returns   bool
		want      string
	}{
		"the first start":         {next: usual, files: fresh},
		"an update":               {old: usual, next: usual, files: files{witness: time.Hour}},
		"a clock that is behind":  {old: usual, next: usual, files: files{witness: -time.Hour}},
		"a client":                {old: usual, next: usual},
		"no database":             {old: "db:/pg/data", next: "db:/pg/data", files: fresh},
		"a new copy of a primary": {old: usual, next: usual, files: files{witness: 0, "/pg/data/standby.signal": 0}},
		"wiped":                   {old: usual, next: usual, files: fresh, want: had},
		"wiped with consent":      {old: usual, next: usual, files: fresh, empty: []string{"/pg"}},
		"consent for a cache":     {old: usual, next: usual, files: fresh, empty: []string{"/cache"}, want: had},
		"never on a volume":       {old: pg17, next: pg17, files: fresh},
		"other software before":   {old: maria, next: usual + " service", files: fresh},
		"the mount is gone":       {old: usual, next: pg17, files: fresh, want: had},
		"another folder":          {old: usual, next: pg17 + "/srv/db:/pg/data service", files: fresh, want: had},
		"an App sets data aside":  {old: usual, next: pg17 + "new:/pg/data db:/old", files: files{witness: 0, "/old/PG_VERSION": time.Hour}},
		"another path":            {next: pg17 + "db:/old service", files: files{witness: 0, "/old/PG_VERSION": time.Hour}, want: "one in /old."},
		"a folder with backups":   {next: usual + " /srv:/old service", files: files{witness: 0, "/old/PG_VERSION": time.Hour}},
		"beside the restored one": {next: pg17 + "db:/pg", files: files{witness: 0, "/pg/PG_VERSION": time.Hour}, want: "one in /pg."},
		"beside that of 18":       {next: usual, files: files{witness: 0, "/pg/data/18/docker/PG_VERSION": time.Hour}, want: "one in /pg/data/18/docker."},
		"another major version":   {old: pg18 + "db:/pg", next: usual, files: fresh},
		"a return to another":     {old: pg18 + "db:/pg", next: usual, files: fresh, returns: true, want: had},
		"MariaDB is wiped":        {old: maria, next: maria, files: files{"/var/lib/mysql/mysql/db.opt": 0}, want: had},
		"MariaDB is upgraded":     {old: maria, next: maria, files: files{"/var/lib/mysql/mysql/db.opt": time.Hour, "/var/lib/mysql/mysql/plugin.frm": 0}},
	} {
		start := database.NewInstance{New: container(c.next), Old: container(c.old), MaxUptime: time.Minute, MayBeEmptyAt: c.empty, IsRestore: c.returns}
		err := start.Check(t.Context(), c.files)
		if errors.Is(err, database.ErrInitialized) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestEarlierDataNeedsItsVersionAndItsMount(t *testing.T) {
	then := plan.History{Builds: []plan.Build{{Image: "postgres:17", Mounts: map[string]string{"/pg/data": "shop-db", "/dumps": "shop-dumps"}}}}
	for _, c := range []struct{ major, folder, key, mount, accepts, want string }{
		{"17", "/pg/data", "db", "/pg/data", "", ""},
		{"17", "/pg/data/inner", "db", "/pg/data", "", ""},
		{"17", "/pg/data", "db", "/pg", "", "Mount that volume at /pg/data in place of /pg"},
		{"17", "/pg", "db", "/pg", "", ""},
		{"17", "/pg/data/inner", "db", "/pg/data/inner", "", ""},
		{"17", "/pg/data", "dumps", "/backups", "", ""},
		{"18", "/pg/18/docker", "db", "/pg", "", `Restore it with the image "postgres:17"`},
		{"18", "/pg/18/docker", "db", "/pg", "18", ""},
		{"18", "/pg/18/docker", "dumps", "/dumps", "", ""},
	} {
		want := plan.Request{Start: plan.Startup{Accepts: c.accepts}}
		want.App.Volumes = []renderer.Volume{{Path: c.mount, Common: &renderer.CommonVolume{Owner: "shop", Key: c.key}}}
		want.App.Volumes = append(want.App.Volumes, renderer.Volume{Path: c.folder, Common: &renderer.CommonVolume{Owner: "shop", Key: "anonymous"}})
		tags := map[string]string{app.KeyHistory: then.String(), app.KeyDatabase: "PostgreSQL 17"}

		err := database.CheckEarlier(want, map[string]string{"PG_MAJOR": c.major, "PGDATA": c.folder}, map[string]map[string]string{"shop-" + c.key: tags})
		if (err != nil) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}

	var perNode plan.Request
	perNode.Replicas, perNode.Nodes = app.Replicas{PerNode: true}, []string{"m1"}
	perNode.App.Name, perNode.App.Volumes = "db", []renderer.Volume{{Name: "data", Path: "/pg"}}
	volumes := map[string]map[string]string{"db-m1-data": {app.KeyDatabase: "PostgreSQL 17"}}
	err := database.CheckEarlier(perNode, map[string]string{"PG_MAJOR": "18", "PGDATA": "/pg"}, volumes)
	if !strings.Contains(fmt.Sprint(err), "has the data of PostgreSQL 17") {
		t.Errorf("with a replica on each node: %v", err)
	}
}
