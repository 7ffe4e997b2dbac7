package recovery

import (
	"cmp"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func jobFor(spec renderer.AppSpec, replicas int) *Job {
	var j Job
	j.Wants = []plan.Request{{DesiredState: plan.DesiredState{App: renderer.App{AppSpec: spec}, Replicas: app.Replicas{Count: replicas}}}}
	return &j
}

func TestToWhichBackupAStackCanReturn(t *testing.T) {
	saved := []backup.Volume{{Identity: volume.Identity{Config: map[string]string{app.KeyStack: "shop", app.KeyVolume: "data"}}}}
	web := func(image string) []backup.App { return []backup.App{{Name: "web", Image: image}} }
	for _, c := range []struct {
		what     string
		manifest backup.Manifest
		volume   renderer.CommonVolume
		replicas int
		want     string
	}{
		{"the same image and volume", backup.Manifest{Apps: web("web:1"), Volumes: saved}, renderer.CommonVolume{Key: "data"}, 1, ""},
		{"another image", backup.Manifest{Apps: web("web:0"), Volumes: saved}, renderer.CommonVolume{Key: "data"}, 1, "Change that image too"},
		{"that of a removed service", backup.Manifest{Apps: web("web:0"), Volumes: saved}, renderer.CommonVolume{Key: "data"}, 0, ""},
		{"a newer volume", backup.Manifest{Volumes: saved}, renderer.CommonVolume{Key: "new"}, 1, "lacks volume shop-new"},
		{"an excluded volume", backup.Manifest{Volumes: saved, Exclude: []string{"new"}}, renderer.CommonVolume{Key: "new"}, 1, ""},
		{"a newer single file", backup.Manifest{Volumes: saved}, renderer.CommonVolume{Key: "new", File: true}, 1, ""},
		{"a folder that was adopted since", backup.Manifest{Volumes: saved}, renderer.CommonVolume{Key: "new", Folder: "/srv"}, 1, ""},
		{"only folders", backup.Manifest{}, renderer.CommonVolume{Key: "new", Folder: "/srv"}, 1, "has no volumes"},
	} {
		c.volume.Owner = "shop"
		j := jobFor(renderer.AppSpec{Name: "web", Image: "web:1", Volumes: []renderer.Volume{{Common: &c.volume}}}, c.replicas)
		expect(t, c.what, "", j.checkReturn(&openedBackup{Manifest: c.manifest}), c.want)
	}

	j := jobFor(renderer.AppSpec{Name: "web", Volumes: []renderer.Volume{{Common: &renderer.CommonVolume{Owner: "shop", Key: "new"}}}}, 1)
	j.Exclude = []string{"new"}
	expect(t, "a volume that was excluded only later", "", j.checkReturn(&openedBackup{Manifest: backup.Manifest{Volumes: saved}}), "lacks volume shop-new")
}

func TestWhichVersionCanOpenABackup(t *testing.T) {
	types, err := renderer.NewRegistry(postgres.Renderer{})
	if err != nil {
		t.Fatal(err)
	}
	const refused = "has the data of version"
	db := func(version string) backup.App { return backup.App{Name: "db", Type: "postgres", Version: version} }
	upstream := db("15.1")
	upstream.Upstream = "db"

	for _, c := range []struct {
		what  string
		then  backup.App
		stack string
		want  string
	}{
		{"an earlier minor version", db("17.0"), "", ""},
		{"an earlier major version", db("15.1"), "", refused},
		{"a later major version", db("18.1"), "", refused},
		{"a service", db("15.1"), "shop", ""},
		{"another type", backup.App{Type: "other", Version: "15.1"}, "", ""},
		{"an upstream, which still runs that version", upstream, "", ""},
		{"an upstream without instances", backup.App{Name: "gone", Upstream: "db", Type: "etcd"}, "", ""},
	} {
		j := jobFor(renderer.AppSpec{Name: "db", Type: "postgres", Version: "17.1", Owner: c.stack}, 1)
		j.Engine = &rollout.Engine{Types: types}
		j.live.Instances = []incus.Instance{{Config: map[string]string{app.KeyApp: "db", app.KeyType: "postgres", app.KeyVersion: "15.2"}}}
		expect(t, c.what, "", j.checkVersions(&openedBackup{Manifest: backup.Manifest{Apps: []backup.App{c.then}}}), c.want)
	}
}

func TestToWhichBackupAClusterCanReturn(t *testing.T) {
	saved := []backup.Volume{{Identity: volume.Identity{Config: map[string]string{app.KeyApp: "db", app.KeyReplica: "0", app.KeyVolume: "data"}}}}
	for _, c := range []struct {
		what, then, now string // versions of the images db:old and db:new
		second, exclude string // a further volume, and backup.exclude
		isSingle        bool
		moment          string
		want            string
	}{
		{what: "another image with a known version", then: "17.5", now: "17.6"},
		{what: "a backup without a version", now: "17.6", want: "Change that image too"},
		{what: "an image without a version", then: "17.5", want: "Change that image too"},
		{what: "another image of a single server", then: "17.5", now: "17.6", isSingle: true, want: "Change that image too"},
		{what: "a moment of a single server", then: "17.5", now: "17.6", isSingle: true, moment: app.MomentExample},
		{what: "a volume that is excluded now", then: "17.5", now: "17.6", second: "new", exclude: "new"},
		{what: "a volume that is not", then: "17.5", now: "17.6", second: "new", want: "lacks volume db-0-new"},
	} {
		spec := renderer.AppSpec{Name: "db", Image: "db:new", Version: c.now, Volumes: []renderer.Volume{{Name: "data"}, {Name: cmp.Or(c.second, "data")}}}
		j := jobFor(spec, 1)
		if !c.isSingle {
			j = jobFor(spec, 3)
			j.clusterSource = &app.Source{Volume: "data"}
		}
		j.Exclude = []string{c.exclude}

		manifest := backup.Manifest{Apps: []backup.App{{Name: "db", Image: "db:old", Version: c.then}}, Volumes: saved}
		expect(t, c.what, "", j.checkReturn(&openedBackup{Manifest: manifest, choice: choiceOf(c.moment)}), c.want)
	}
}
