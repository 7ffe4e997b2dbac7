package stack

import (
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// sharingBlueprint describes the stack shop, whose volumes are in /mnt/default/shop.
func sharingBlueprint(keys ...string) appBuilder {
	b := appBuilder{Project: &compose.Project{}, cluster: &Cluster{}, storageChoices: map[string]storageChoice{}}
	b.Input.Name, b.SharedStorage = "shop", "/mnt"
	for _, key := range keys {
		b.storageChoices[key] = storageChoice{isShared: true}
	}
	return b
}

func TestWhatAnApplyExpectsOfASharedFolder(t *testing.T) {
	const folder, elsewhere, former = "/mnt/default/shop/uploads", "/nas/default/shop/uploads", "/mnt/default/shop/media"
	type history = map[string]plan.SharedFolder
	first, second := dataloss.FirstMark("", folder), dataloss.Mark{ID: "a", Serial: 2}
	renamed := []remount{{from: inSharedStorage(former), to: inSharedStorage(folder)}}

	for _, c := range []struct {
		what     string
		history  history
		remounts []remount
		want     dataloss.Start
	}{
		{"a new folder", nil, nil, dataloss.Start{Mark: first}},
		{"its own", history{"uploads": {Path: folder, Mark: "a-2"}}, nil, dataloss.Start{Mark: second, WasUsed: true, WasMarked: true}},
		{"another export", history{"uploads": {Path: elsewhere, Mark: "a-2"}}, nil, dataloss.Start{Mark: second}},
		{"a return to one", history{
			"uploads": {Path: elsewhere, Mark: "a-2", EarlierPaths: []string{folder}},
		}, nil, dataloss.Start{Mark: second, WasLeft: true}},
		{"a new key", history{"media": {Path: former, Mark: "a-2"}}, renamed, dataloss.Start{Mark: second, GetsCopy: true, CopyIsMarked: true}},
		{"a copy of a subfolder", history{"media": {Path: former, Mark: "a-2"}}, []remount{{from: inSharedStorage(former + "/a"), to: inSharedStorage(folder)}},
			dataloss.Start{Mark: second, GetsCopy: true}},
		{"a copy to a subfolder", history{"media": {Path: former, Mark: "a-2"}}, []remount{{from: inSharedStorage(former), to: inSharedStorage(folder + "/a")}},
			dataloss.Start{Mark: second, GetsCopy: true}},
		{"a copy of a local volume", history{"media": {Path: former, Mark: "a-2"}}, []remount{{from: inFolder(former), to: inSharedStorage(folder)}},
			dataloss.Start{Mark: first, GetsCopy: true}},
		{"a copy of an unknown folder", history{"logs": {Path: "/mnt/logs", Mark: "b-1"}}, renamed, dataloss.Start{Mark: first, GetsCopy: true}},
		{"a key that changes back", history{"media": {Path: former, Mark: "a-2"}, "uploads": {Path: folder, Mark: "a-1"}}, renamed,
			dataloss.Start{Mark: second, WasUsed: true, WasMarked: true, GetsCopy: true, CopyIsMarked: true}},
		{"from an earlier key", history{"media": {Path: former, Mark: "a-1"}, "uploads": {Path: folder, Mark: "a-2"}}, renamed,
			dataloss.Start{Mark: second, WasUsed: true, WasMarked: true, GetsCopy: true}},
		{"other mounts change", nil, []remount{{to: inSharedStorage(former)}, {to: inFolder(folder)}}, dataloss.Start{Mark: first}},
	} {
		f := facts{builder: sharingBlueprint("uploads")}
		f.deployed.dataHistory.History.Folders = c.history
		if got := f.expectedDataIn(folder, c.remounts); got != c.want {
			t.Errorf("%s: got %+v", c.what, got)
		}
	}
}

func TestWhatRunsCountsMoreThanTheHistory(t *testing.T) {
	const folder = "/mnt/default/shop/uploads"
	for _, c := range []struct {
		what    string
		last    plan.SharedFolder
		mounted string
		want    dataloss.Start
	}{
		{"a killed apply has returned to it", plan.SharedFolder{Path: "/nas/uploads", EarlierPaths: []string{folder}}, folder, dataloss.Start{WasUsed: true}},
		{"a killed apply has left it", plan.SharedFolder{Path: folder}, "/nas/uploads", dataloss.Start{}},
	} {
		f := facts{builder: sharingBlueprint("uploads")}
		f.deployed.dataHistory.History.Folders = map[string]plan.SharedFolder{"uploads": c.last}
		f.deployed.services = Services{"shop-web": {summary: summary{SharedFolders: []string{c.mounted}}}}
		c.want.Mark = dataloss.FirstMark("", folder)
		if got := f.expectedDataIn(folder, nil); got != c.want {
			t.Errorf("%s: got %+v", c.what, got)
		}
	}
}

func TestOnlyANewStackMayStartEmptyOrRestore(t *testing.T) {
	for _, isNew := range []bool{true, false} {
		for _, asks := range []bool{true, false} {
			f := facts{builder: sharingBlueprint()}
			f.builder.StartsEmpty, f.builder.RestoresBackup = asks, asks
			if !isNew {
				f.deployed.services = Services{
					"shop-web": {Observed: inventory.App{Replicas: map[string]*inventory.Replica{"0": {Active: &inventory.Instance{}}}}},
				}
			}
			if got, want := f.expectedDataIn("/mnt", nil), isNew && asks; got.MayBeEmpty != want || got.RestoresBackup != want {
				t.Errorf("new: %t, asks: %t: got %+v", isNew, asks, got)
			}
		}
	}
}

func TestWhichSharedFolderAnApplyCreates(t *testing.T) {
	for _, c := range []struct {
		what    string
		start   dataloss.Start
		subpath string
		want    []string
	}{
		{"a new one", dataloss.Start{}, "", []string{"/mnt/a"}},
		{"one that has had data", dataloss.Start{WasUsed: true}, "", nil},
		{"with start_empty", dataloss.Start{WasUsed: true, MayBeEmpty: true}, "", []string{"/mnt/a"}},
		{"from a backup", dataloss.Start{WasUsed: true, RestoresBackup: true}, "/old", []string{"/mnt/a", "/mnt/a/old"}},
		{"a new part", dataloss.Start{WasUsed: true}, "/new", []string{"/mnt/a/new"}},
		{"a part that has had data", dataloss.Start{WasUsed: true}, "/old", nil},
	} {
		mounting := func(subpath string) (want plan.Request) {
			want.App.Container.Options.SharedVolumes = []launcher.SharedVolume{{Folder: "/mnt/a", Subpath: subpath}}
			return want
		}
		var f facts
		f.deployed.services = Services{"shop-web": {record: &record{Config: storeConfig(mounting("/old").DesiredState)}}}

		got := f.newFolders([]plan.Request{mounting(c.subpath)}, []deploy.SharedVolume{{Folder: "/mnt/a", Start: c.start}})
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v", c.what, got)
		}
	}
}
