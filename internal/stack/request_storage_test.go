package stack

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// volumeRequest has the arguments of planVolume.
type volumeRequest struct {
	facts
	volume   renderer.Volume
	source   importSource
	remounts []remount
}

func TestHowAVolumeGetsItsData(t *testing.T) {
	const name, imports, importsStopped = "shop-data", "imports", "imports while all is stopped"
	type edit = func(*volumeRequest)
	exists := func(tags ...string) edit {
		return func(f *volumeRequest) {
			have := volume.Stored{StorageVolume: incus.StorageVolume{Name: name, Config: map[string]string{}}, Location: inventory.Location{Pool: "default"}}
			for _, tag := range tags {
				key, value, _ := strings.Cut(tag, "=")
				have.Config[key] = value
			}
			f.deployed.volumes[name] = have
		}
	}
	var (
		imported    = exists(app.KeyImported + "=from /srv at noon")
		unfinished  = exists(app.KeyImporting + "=true")
		restoring   = exists(app.KeyRestoring + "=true")
		kept        = func(f *volumeRequest) { f.builder.volumeKeys.isUnmounted = map[string]bool{name: true} }
		relative    = func(f *volumeRequest) { f.builder.Project.Folders = map[string]string{"data": "./data"} }
		isNew       = func(f *volumeRequest) { f.change.priorState = nil }
		restored    = func(f *volumeRequest) { f.change.isRestoredFromBackup = true }
		fromBackup  = func(f *volumeRequest) { f.builder.RestoresBackup = true }
		noArchive   = func(f *volumeRequest) { f.missingArchives = []string{"a.tar"} }
		withFiles   = func(f *volumeRequest) { f.volume.Common.Files = []renderer.File{rowsFile("a")} }
		intoPart    = func(f *volumeRequest) { f.source.targetFolder = "/db" }
		adopted     = func(f *volumeRequest) { f.source.adoptedRoot = "/srv" }
		otherSource = func(f *volumeRequest) { f.builder.VolumeSettings["data"] = Storage{ImportFrom: "/srv"} }
		remounted   = func(f *volumeRequest) {
			f.source.ImportFrom = "/mnt"
			f.remounts = []remount{{from: inFolder("/srv"), to: inVolume("data")}}
		}
		inUse = func(f *volumeRequest) {
			var before plan.DesiredState
			before.App.Devices = map[string]map[string]string{"data": {"type": "disk", "source": "/srv", "path": "/opt"}}
			f.deployed.services = Services{"shop-web": {record: &record{Config: storeConfig(before)}}}
		}
	)
	from := func(folder string) Storage { return Storage{ImportFrom: folder} }

	for _, c := range []struct {
		what    string
		storage Storage
		edits   []edit
		does    string
		says    string
	}{
		{"a new volume", Storage{Pool: "fast"}, nil, "", ""},
		{"a relative folder", Storage{}, []edit{relative}, "", "starts empty"},
		{"a relative folder with files", Storage{}, []edit{relative, withFiles}, "", "gets a copy of its files (1)"},
		{"an import", from("/srv"), nil, imports, "before the apply.|"},
		{"an import into the whole", from("/srv"), nil, imports, "is the new volume shop-data, and gets only a copy"},
		{"an import into a part", from("/srv"), []edit{intoPart}, imports, "is a folder in the new volume"},
		{"an adopted folder", from("/srv"), []edit{adopted}, imports, staleFolderText},
		{"a source beside one without an import", Storage{}, []edit{remounted}, imports, "gets only a copy"},
		{"one whose part is imported", Storage{}, []edit{inUse, otherSource}, "", ""},
		{"an import that a service writes to", from("/srv"), []edit{inUse}, importsStopped, "Folder is copied"},
		{"an import that has failed", from("/srv"), []edit{unfinished}, importsStopped, "Folder is copied"},
		{"its rest, without an import", Storage{}, []edit{unfinished}, "", "refused: volume shop-data has what the import"},
		{"a missing archive", from("a.tar"), []edit{noArchive}, "", "the machine that runs Terraform"},
		{"Docker has no such volume", from(FromDocker), nil, "", "only for a named volume"},
		{"a backup comes first", from("/srv"), []edit{fromBackup}, "", ""},
		{"a restore has begun", from("/srv"), []edit{restoring}, "", ""},

		{"a volume in use", Storage{}, []edit{exists(), relative}, "", ""},
		{"in its pool", Storage{Pool: "default"}, []edit{exists()}, "", ""},
		{"in another pool", Storage{Pool: "fast"}, []edit{exists()}, "", "and stays there"},
		{"an import is never repeated", from("/srv"), []edit{imported, inUse}, "", ""},
		{"nor with another source", from("/mnt"), []edit{imported}, "", "Nothing is imported"},
		{"nor into a kept volume", from("/srv"), []edit{imported, kept}, "", "Nothing is imported"},
		{"a kept volume for a folder", Storage{}, []edit{exists(), kept, relative}, "", "is the existing volume"},
		{"a kept volume of a new stack", Storage{}, []edit{exists(), kept, isNew}, "", "Existing data is used"},
		{"a kept volume of a running stack", Storage{}, []edit{exists(), kept}, "", ""},
		{"a volume that this apply has restored", Storage{}, []edit{exists(), kept, isNew, restored}, "", ""},
		{"a volume that this apply has created", Storage{}, []edit{exists(), isNew}, "", ""},
		{"a kept volume that was deleted since", Storage{}, []edit{kept, isNew, relative}, "", "starts empty"},
	} {
		f := volumeRequest{volume: inVolume("data").volume, source: importSource{Storage: c.storage}}
		f.composeKeys = map[string]string{name: "data"}
		f.change = changeWith(plan.Replace)
		f.builder.Project = &compose.Project{}
		f.builder.VolumeSettings = map[string]Storage{"data": c.storage}
		f.deployed.volumes = map[string]volume.Stored{}
		for _, edit := range c.edits {
			edit(&f)
		}

		p := f.planVolume(f.volume, f.source, f.remounts)
		does, said := "", ""
		for _, one := range p.imports {
			does = map[bool]string{false: imports, true: importsStopped}[one.WaitsForStop]
		}
		for _, one := range p.warnings {
			said += one.Title + ": " + one.Text + "|"
		}
		if p.refusal != nil {
			said += p.refusal.Error()
		}
		if does != c.does || (said == "") != (c.says == "") || !strings.Contains(said, c.says) {
			t.Errorf("%s: it %s, and says %s", c.what, does, said)
		}
	}
}
