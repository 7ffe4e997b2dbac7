package stack

import (
	"errors"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

func TestWhichVolumesWouldBeMixedOrLackTheirFiles(t *testing.T) {
	mounting := func(replicas int, key, named string) (want plan.Request) {
		want.Replicas = app.Replicas{Count: replicas}
		want.App.Volumes = []renderer.Volume{{Existing: "photos"}, {Common: &renderer.CommonVolume{Owner: "shop", Key: key, Named: named}}}
		return want
	}
	absent := errors.New("the local folder is missing")
	for _, c := range []struct {
		what     string
		wants    []plan.Request
		restores bool
		refuses  string
	}{
		{"two services share a volume", []plan.Request{mounting(1, "new", "a"), mounting(1, "new", "a")}, false, ""},
		{"two names become one", []plan.Request{mounting(1, "new", "a"), mounting(1, "new", "b")}, false, "would both be"},
		{"a removed service had the other name", []plan.Request{mounting(0, "new", "a"), mounting(1, "new", "b")}, false, ""},
		{"a new volume lacks its local files", []plan.Request{mounting(1, "lost", "")}, false, absent.Error()},
		{"a backup has them", []plan.Request{mounting(1, "lost", "")}, true, ""},
		{"the volume has them already", []plan.Request{mounting(1, "kept", "")}, false, ""},
	} {
		b := appBuilder{Project: &compose.Project{MissingFolders: map[string]error{"lost": absent, "kept": absent}}}
		b.RestoresBackup = c.restores
		if err := checkVolumeNames(b, map[string]volume.Stored{"shop-kept": {}}, c.wants); !says(err, c.refuses) {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}

func TestWhichMissingEnvFileIsRefused(t *testing.T) {
	for _, c := range []struct {
		what    string
		env     compose.Env
		action  plan.Action
		refused bool
	}{
		{"the stack runs with one of its variables", compose.Env{Missing: true, Unset: []string{"DATA"}}, plan.Replace, true},
		{"the file is there", compose.Env{Unset: []string{"DATA"}}, plan.Replace, false},
		{"no instance changes", compose.Env{Missing: true, Unset: []string{"DATA"}}, plan.Leave, false},
		{"the variable has another source", compose.Env{Missing: true, Unset: []string{"OTHER"}}, plan.Replace, false},
	} {
		var f facts
		f.builder.Project = &compose.Project{Env: c.env}
		f.deployed.services = Services{"shop-db": {record: &record{EnvFileVars: []string{"DATA"}}}, "shop-old": {}}
		f.change = changeWith(c.action)
		if err := f.checkEnv(); (err != nil) != c.refused {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}

// changeWith returns the update of a stack that has one task.
func changeWith(action plan.Action) Change {
	return Change{priorState: &Prior{}, Services: []ServiceChange{{Plan: plan.Plan{Tasks: []plan.Task{{Action: action}}}}}}
}

func TestWhichHomeFolderOfAnEarlierReleaseWouldBeLost(t *testing.T) {
	for _, c := range []struct {
		what, written, source, at string
		isRefused                 bool
	}{
		{"it was a folder of the server", "~/data", "/root/data", "/opt", true},
		{"a relative folder", "./data", "/root/data", "/opt", false},
		{"at another path", "~/data", "/root/data", "/srv", false},
		{"no disk of the server", "~/data", "", "/opt", false},
	} {
		b := appBuilder{Project: &compose.Project{Folders: map[string]string{"data": c.written}}}
		var before renderer.App
		before.Devices = map[string]map[string]string{"data": {"type": "disk", "source": c.source, "path": c.at}}
		if err := b.checkTilde("web", before, inVolume("data").volume); (err != nil) != c.isRefused {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}

func TestWhichVolumesWouldShareAFolder(t *testing.T) {
	for _, c := range []struct{ what, nameOfUploads, formerKey, refuses string }{
		{"a new volume has the former key of another", "", "uploads", "would both be the folder"},
		{"it has another key", "", "old", ""},
		{"both keys stand for one name", "b", "uploads", ""},
	} {
		var web compose.Service
		web.App.Volumes = []renderer.Volume{
			{Common: &renderer.CommonVolume{Key: "media", Named: "b"}}, {Common: &renderer.CommonVolume{Key: "uploads", Named: c.nameOfUploads}},
		}
		b := sharingBlueprint("uploads", "media")
		b.Project.Services = []compose.Service{web}
		b.sharedFolderKeys = volumeKeys{
			stack: "shop", byDockerName: map[string]string{"b": "shop-" + c.formerKey}, exists: map[string]bool{"shop-" + c.formerKey: true},
		}
		if err := b.checkSharedNames(); !says(err, c.refuses) {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}
