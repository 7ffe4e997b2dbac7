package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhatTheBackupOfAClusterMayConsistOf(t *testing.T) {
	data, second := renderer.Volume{Name: "data"}, renderer.Volume{Name: "wal"}
	excluding := func(entry string) app.Backup { return app.Backup{Scope: app.Scope{Exclude: []string{entry}}} }

	for _, c := range []struct {
		what    string
		backup  app.Backup
		volumes []renderer.Volume
		want    string // a part of the refusal
	}{
		{what: "the volume with the data", volumes: []renderer.Volume{data}},
		{"an excluded second volume", excluding("wal"), []renderer.Volume{data, second}, ""},
		{"an excluded shared volume", excluding("wal"), []renderer.Volume{data, {Name: "wal", Shared: true}}, ""},
		{what: "an existing second volume", volumes: []renderer.Volume{data, {Name: "wal", Existing: "mine"}}},

		{what: "no volume", want: "on no volume"},
		{what: "a second volume", volumes: []renderer.Volume{data, second}, want: `Add "wal" to backup.exclude`},
		{what: "shared data", volumes: []renderer.Volume{{Name: "data", Shared: true}}, want: "shared or existing"},
		{what: "existing data", volumes: []renderer.Volume{{Name: "data", Existing: "mine"}}, want: "shared or existing"},
		{"excluded data", excluding("data"), []renderer.Volume{data}, "a part of volume"},
		{"an excluded path", excluding("data/pg_wal"), []renderer.Volume{data}, "a part of volume"},
		{"excluded caches", app.Backup{Scope: app.Scope{ExcludeCaches: true}}, []renderer.Volume{data}, "a part of volume"},
		{"a pause", app.Backup{MaxPause: time.Minute}, []renderer.Volume{data}, "Remove backup.max_pause"},
		{"a folder", app.Backup{Scope: app.Scope{Folders: []string{"/srv"}}}, []renderer.Volume{data}, "Remove backup.folders"},
	} {
		key := ""
		if len(c.volumes) > 0 {
			key = "data"
		}

		err := Policy{Backup: c.backup}.checkClusterCoverage(key, c.volumes)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.what, err, c.want)
		}
	}
}

func TestWhichReplicaGetsAVolumeOfABackup(t *testing.T) {
	saved := func(replica, key string) backup.Volume {
		config := map[string]string{app.KeyApp: "db", app.KeyReplica: replica, app.KeyVolume: key}
		return backup.Volume{Identity: volume.Identity{Name: "saved", Config: config}, Seed: replica == ""}
	}
	unused := saved("1", "data")
	unused.Unused = true
	cluster, three := &app.Source{Volume: "data"}, app.Replicas{Count: 3}

	for _, c := range []struct {
		what     string
		volumes  []backup.Volume
		source   *app.Source
		replicas app.Replicas
		want     string // each volume as NAME:REPLICA, or a part of the refusal
	}{
		{"a cluster from a cluster", []backup.Volume{saved("", "data")}, cluster, three, "db-0-data-g0:0"},
		{"a single server from a cluster", []backup.Volume{saved("", "data")}, nil, app.Replicas{Count: 1}, "db-0-data:0"},
		{"a cluster from a single server", []backup.Volume{saved("m2", "data"), saved("m2", "logs"), unused}, cluster, three, "db-0-data-g0:0"},
		{"a cluster from independent replicas", []backup.Volume{saved("0", "data"), saved("1", "data")}, cluster, three, "several replicas"},
		{"independent replicas", []backup.Volume{saved("0", "data"), saved("1", "data")}, nil, three, "saved:0 saved:1"},
		{"no replicas", []backup.Volume{saved("", "data")}, cluster, app.Replicas{PerNode: true}, "saved:"},
	} {
		want := plan.DesiredState{Replicas: c.replicas}
		want.App.Name = "db"

		volumes, err := assignSeedVolume(c.volumes, want, c.source)
		var got []string
		for _, v := range volumes {
			got = append(got, v.Name+":"+v.Config[app.KeyReplica])
		}
		if strings.Join(got, " ") != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %q and %v, want %s", c.what, got, err, c.want)
		}
	}
}
