package stack

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

func TestWhereAVolumeLives(t *testing.T) {
	uploads, index := renderer.CommonVolume{Key: "uploads"}, renderer.CommonVolume{Key: "index"}
	mounting := func(volumes ...renderer.CommonVolume) volumeUser { return volumeUser{name: "web", volumes: volumes} }
	placed := func(text string, global bool) volumeUser {
		constraint, err := placement.ParseConstraint(text)
		if err != nil {
			t.Fatal(err)
		}
		u := mounting(uploads)
		u.rules = placement.Rules{Constraints: []placement.Constraint{constraint}, Global: global}
		return u
	}
	web, onManager := mounting(uploads), placed("node.role == manager", false)
	db := volumeUser{name: "db", isDatabase: true, volumes: web.volumes}
	type users = []volumeUser
	type settings = map[string]Storage

	for what, c := range map[string]struct {
		users   users
		storage settings
		local   string // a part of the reason; empty if it is shared
	}{
		"on any node":                  {users{web}, nil, ""},
		"on the manager":               {users{onManager}, nil, "node.role == manager"},
		"on no worker":                 {users{placed("node.role != worker", false)}, nil, "node.role != worker"},
		"on a worker":                  {users{placed("node.role == worker", false)}, nil, ""},
		"on one node":                  {users{placed("node.hostname == m2", false)}, nil, "m2"},
		"on all but one":               {users{placed("node.hostname != m2", false)}, nil, ""},
		"on nodes with a label":        {users{placed("node.labels.ssd == true", false)}, nil, ""},
		"on each manager":              {users{placed("node.role == manager", true)}, nil, ""},
		"with a device":                {users{{nodeResources: []string{"device gpu"}, volumes: web.volumes}}, nil, "device gpu"},
		"a database":                   {users{db}, nil, "db is a database"},
		"a database and its client":    {users{db, web}, nil, "db is a database"},
		"a pinned and a free service":  {users{onManager, web}, nil, ""},
		"a free and a pinned service":  {users{web, onManager}, nil, ""},
		"with a reason":                {users{web}, settings{"uploads": {LocalReason: "locks"}}, "locks"},
		"beside one with a reason":     {users{mounting(uploads, index)}, settings{"index": {LocalReason: "locks"}}, "the local volume index"},
		"another service has a reason": {users{web, mounting(index)}, settings{"index": {LocalReason: "locks"}}, ""},
		"with a pool":                  {users{web}, settings{"uploads": {Pool: "tank"}}, "pool"},
		"with a size":                  {users{web}, settings{"uploads": {Size: "1GiB"}}, "size"},
		"imported":                     {users{web}, settings{"uploads": {ImportFrom: "/srv/x"}}, "imported"},
		"adopted":                      {users{mounting(renderer.CommonVolume{Key: "uploads", Folder: "/srv/x"})}, nil, "imported"},
		"with local files":             {users{mounting(renderer.CommonVolume{Key: "uploads", Files: []renderer.File{{}}})}, nil, "files"},
	} {
		if got := chooseStorage(c.users, c.storage)["uploads"]; got.isShared != (c.local == "") || !strings.Contains(got.why, c.local) {
			t.Errorf("%s: %+v", what, got)
		}
	}
}

func TestWhichVolumeHasItsDataElsewhere(t *testing.T) {
	const here, nas = "/mnt/default/shop/data", "nas:/export/default/shop/data"
	kept := []string{"shop-data"}
	asLocal := plan.Build{Mounts: map[string]string{"/data": "shop-data/part"}}
	onNAS := plan.Build{Shared: []launcher.SharedVolume{{Folder: nas}}}
	removed := plan.Build{Shared: onNAS.Shared, Removed: true}
	type builds = []plan.Build

	for what, c := range map[string]struct {
		local      []string
		builds     builds
		now        summary
		next, from string
	}{
		"a new shared one":                 {next: here},
		"a new local one":                  {},
		"it stays local":                   {local: kept},
		"it stays shared":                  {local: kept, now: summary{SharedFolders: []string{here}}, next: here},
		"a kept volume":                    {local: kept, next: here, from: "volume shop-data"},
		"another storage":                  {now: summary{SharedFolders: []string{here}}, next: nas, from: "the server's " + here},
		"it becomes local after a destroy": {local: kept, builds: builds{onNAS}, from: "the share " + nas},
		"of a removed service":             {builds: builds{removed}, from: "the share " + nas},
		"a later service has had it local": {local: kept, builds: builds{asLocal, removed}},
		"the history is behind":            {local: kept, builds: builds{onNAS}, now: summary{Volumes: kept}},
	} {
		a := renderer.App{AppSpec: renderer.AppSpec{Owner: "shop", Devices: map[string]map[string]string{}, HostPaths: map[string]renderer.HostPath{}}}
		a.Volumes = []renderer.Volume{{Name: "data", Path: "/data", Common: ownedBy("shop", "shop-data")}, {Path: "/own"}}
		a = compose.WithShared(a, map[string]string{"data": c.next})
		last := sharedFoldersIn("shop", c.local, plan.History{Builds: c.builds}, Services{"shop-web": {summary: c.now}})

		if got := mapSlice(storageChanges(a, last), func(m remount) string { return m.from.String() }); strings.Join(got, ", ") != c.from {
			t.Errorf("%s: its data is in %q", what, got)
		}
	}
}
