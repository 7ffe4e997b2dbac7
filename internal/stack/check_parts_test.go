package stack

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// partOf returns a mount of a part of the folder /srv/KEY, which the stack has adopted.
func partOf(key, subpath string) renderer.Volume {
	return renderer.Volume{Name: key, Path: "/opt", Subpath: subpath, Common: &renderer.CommonVolume{Owner: "shop", Key: "srv-" + key, Folder: "/srv/" + key}}
}

// checkerWithAdoption has adopted /srv/data and /srv/more. The volume of the first has /rows, and its folder on the server also /late/rows.
func checkerWithAdoption(t *testing.T) mountChecker {
	t.Helper()
	c := checkerWithVolumes(t)
	for _, key := range []string{"data", "more"} {
		have := c.facts.deployed.volumes["shop-empty"]
		have.StorageVolume = incus.StorageVolume{Name: "shop-srv-" + key, Config: map[string]string{app.KeyStack: "shop", app.KeyAdopted: "/srv/" + key}}
		c.facts.deployed.volumes[have.Name] = have
		if err := c.files.client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, have.StorageVolume); err != nil {
			t.Fatal(err)
		}
	}

	err := c.files.client.WriteStoragePoolVolumeFiles(t.Context(), incustest.DefaultPool, "shop-srv-data", []incus.VolumeFile{{Path: "/rows", Content: "a"}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestWhichNewPartOfAnAdoptedFolderWouldBeEmpty(t *testing.T) {
	const refused = "would be an empty folder"
	ready := checkerWithAdoption(t)
	ready.facts.builder.Input.AdoptFolders = []string{"/srv/data/sites.d.conf"}
	for _, c := range []struct {
		what           string
		before, after  renderer.Volume
		seenBy         string // the instance that shows the server's folder
		isUnmounted    bool
		refuses, warns string
	}{
		{what: "a file that the volume has", after: partOf("data", "/rows")},
		{what: "a file that it lacks", after: partOf("data", "/app.conf"), refuses: refused},
		{what: "a new folder", after: partOf("data", "/late"), seenBy: "idle", warns: folderTitle},
		{what: "a folder that no instance shows", after: partOf("data", "/late"), warns: folderTitle},
		{what: "a folder that has files on the server", after: partOf("data", "/late"), seenBy: "writer", refuses: refused},
		{what: "a folder that the instance no longer mounts", after: partOf("data", "/late"), seenBy: "writer", isUnmounted: true, warns: folderTitle},
		{what: "a folder that is named like a file", after: partOf("data", "/sites.d.conf"), warns: folderTitle},
		{what: "a part that is mounted already", before: partOf("data", "/app.conf"), after: partOf("data", "/app.conf")},
		{what: "another part is mounted", before: partOf("data", "/rows"), after: partOf("data", "/app.conf"), refuses: refused},
		{what: "that part of another folder is", before: partOf("more", "/app.conf"), after: partOf("data", "/app.conf"), refuses: refused},
		{what: "the whole folder", after: partOf("data", "")},
		{what: "a folder that this apply adopts", after: partOf("new", "/app.conf")},
		{what: "an external volume", after: renderer.Volume{Existing: "photos", Subpath: "/app.conf"}},
	} {
		var before plan.DesiredState
		before.App.Volumes = []renderer.Volume{c.before}
		web := &Service{record: &record{Config: storeConfig(before)}}
		if !c.isUnmounted {
			web.AdoptedFolders = map[string]string{"shop-srv-data": "/srv/data"}
		}
		if c.seenBy != "" {
			web.Observed.Replicas = map[string]*inventory.Replica{"0": {Active: &inventory.Instance{Name: c.seenBy, State: inventory.Running}}}
		}

		w := ready
		w.findings = &findings{}
		w.facts.deployed.services = Services{"shop-web": web}
		w.files.deployed = w.facts.deployed
		w.facts.change.Services = make([]ServiceChange, 1)
		w.facts.change.Services[0].Want.App.Volumes = []renderer.Volume{c.after}

		if err := w.checkSubpaths(t.Context()); !says(err, c.refuses) || titlesOf(w.findings.warnings) != c.warns {
			t.Errorf("%s: it warns %q, and refuses with %v", c.what, w.findings.warnings, err)
		}
	}
}
