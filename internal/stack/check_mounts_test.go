package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// inVolume returns the top of a volume of shop, which a service has at /opt.
func inVolume(key string, local ...renderer.File) location {
	return location{volume: renderer.Volume{Name: key, Path: "/opt", Common: &renderer.CommonVolume{Owner: "shop", Key: key, Files: local}}, folder: "/"}
}

func inFolder(folder string) location {
	return location{volume: renderer.Volume{Path: "/opt"}, folder: folder}
}

func onNAS(share string) location {
	return location{volume: renderer.Volume{Path: "/opt"}, folder: "/", networkShare: share}
}

func inSharedStorage(folder string) location {
	p := inFolder(folder)
	p.inSharedStorage = true
	return p
}

func readOnly(p location) location {
	p.volume.ReadOnly = true
	return p
}

func rowsFile(content string) renderer.File {
	return renderer.File{Path: "/rows", Content: content, Mode: 0o644}
}

// serverWithInstances has the instance "writer", which sees a file in /opt, and the instance "idle".
func serverWithInstances(t *testing.T) *incus.Client {
	t.Helper()
	server := incustest.New(incustest.WithExtensions("custom_volume_sftp"))
	client := server.Client(t)
	source := incus.InstanceSource{Type: "image", Fingerprint: server.AddImage("web", "1")}
	for _, name := range []string{"writer", "idle"} {
		op, err := client.CreateInstance(t.Context(), incus.InstancesPost{Name: name, Start: true, Source: source})
		if err == nil {
			err = op.Wait(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	server.Append("writer", "/opt/rows", "a")
	server.Append("writer", app.AdoptedPath("shop-srv-data")+"/late/rows", "a")
	return client
}

// remountOf returns the remount of /opt. The instance "idle" has the folder /empty, none has /destroyed, and "writer" has all others.
func remountOf(from, to location) remount {
	m := remount{service: "web", mountPath: "/opt", from: from, to: to, isDroppedVolume: to.folder == ""}
	old := &inventory.Instance{Name: "writer", State: inventory.Running}
	if from.folder == "/empty" {
		old.Name = "idle"
	}
	if from.isServerFolder() {
		m.oldApp.Devices = map[string]map[string]string{"data": {"type": "disk", "source": from.folder, "path": m.mountPath}}
	}
	if from.folder != "/destroyed" {
		m.oldInstances.Replicas = map[string]*inventory.Replica{"0": {Active: old}}
	}
	return m
}

// checkerWithVolumes returns a checker for shop on a server that has some of its volumes. The volume "imported" is to get a copy of /srv.
func checkerWithVolumes(t *testing.T) mountChecker {
	t.Helper()
	client := serverWithInstances(t)
	var w mountChecker
	w.facts.deployed.volumes = map[string]volume.Stored{}
	w.facts.composeKeys = map[string]string{"shop-imported": "imported"}
	w.facts.builder.Input.Name = "shop"
	w.facts.builder.Project = &compose.Project{Folders: map[string]string{"home": "~/data", "imported": "~/imported"}}
	w.facts.builder.VolumeSettings = map[string]Storage{"imported": {ImportFrom: "/srv"}}
	w.imports = []deploy.Import{{Volume: inVolume("imported").volume}}
	w.facts.deployed.services = Services{"shop-web": {summary: summary{Volumes: []string{"shop-used", "shop-used-empty"}}}}

	importing := map[string]string{app.KeyImporting: "true"}
	copied := map[string]string{app.KeyCopied: fmt.Sprintf(`{"/rows": %q}`, rowsFile("local").Digest())}
	for key, v := range map[string]struct {
		rows string
		tags map[string]string
	}{
		"full": {rows: "a"}, "kept": {rows: "b"}, "web-0": {rows: "e"}, "empty": {}, "used-empty": {},
		"copied": {"local", copied}, "edited": {"theirs", copied}, "unfinished": {"d", importing}, "used": {"c", importing},
	} {
		have := incus.StorageVolume{Name: "shop-" + key, Config: v.tags}
		err := client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, have)
		if err == nil && v.rows != "" {
			err = client.WriteStoragePoolVolumeFiles(t.Context(), incustest.DefaultPool, have.Name, []incus.VolumeFile{{Path: "/rows", Content: v.rows}})
		}
		if err != nil {
			t.Fatal(err)
		}

		if w.facts.deployed.isMounted(have.Name) {
			have.UsedBy = []string{"/1.0/instances/shop-web"}
		}
		w.facts.deployed.volumes[have.Name] = volume.Stored{StorageVolume: have, Location: inventory.Location{Pool: incustest.DefaultPool}}
	}
	w.files = fileReader{deployed: w.facts.deployed, client: client}
	return w
}

func titlesOf(all app.Warnings) string {
	return strings.Join(mapSlice(all, func(one app.Warning) string { return one.Title }), ", ")
}

func TestWhichRemountWouldLeaveDataBehind(t *testing.T) {
	const emptied, toFolder = "would be empty", "Data is not copied to the folder"
	external := location{volume: renderer.Volume{Name: "photos", Path: "/opt", Existing: "photos"}, folder: "/srv/db"}
	ofReplica := inVolume("full")
	ofReplica.volume.Common = &renderer.CommonVolume{Owner: "shop-web", Key: "0"}
	ready := checkerWithVolumes(t)
	for _, c := range []struct {
		what           string
		from, to       location
		refuses, warns string
	}{
		{"data gives way to a new volume", inVolume("full"), inVolume("new"), emptied, ""},
		{"to an empty one", inVolume("full"), inVolume("empty"), emptied, ""},
		{"the advice for a volume", inVolume("full"), inVolume("new"), "give it `name: shop_full`", ""},
		{"the advice for a folder", inFolder("/srv"), inVolume("new"), "import_from", ""},
		{"to other local files", inVolume("full"), inVolume("new", rowsFile("other")), emptied, ""},
		{"to the same content under another name", inVolume("full"), inVolume("new", renderer.File{Path: "/other", Content: "a", Mode: 0o644}), emptied, ""},
		{"to a local copy of it", inVolume("full"), inVolume("new", rowsFile("a")), "", ""},
		{"to a kept volume", inVolume("full"), inVolume("kept"), "", "Data is not copied to the volume"},
		{"to one that a service has filled", inVolume("full"), inVolume("used"), "", ""},
		{"to an import", inVolume("full"), inVolume("imported"), "", ""},
		{"to an external volume", inVolume("full"), external, "", ""},
		{"to a folder", inVolume("full"), inFolder("/srv"), "", toFolder},
		{"to a share", inVolume("full"), onNAS("nas:/data"), "", toFolder},
		{"to the root disk", inVolume("full"), location{}, "mount a named volume", ""},
		{"the data of a replica, to the root disk", ofReplica, location{}, "keep the previous image", ""},

		{"an empty volume gives way", inVolume("empty"), inVolume("new"), "", ""},
		{"an empty one, to a folder", inVolume("empty"), inFolder("/srv"), "", ""},
		{"an empty one, to the root disk", inVolume("empty"), location{}, "", ""},
		{"one that is gone", inVolume("gone"), inVolume("new"), "", ""},
		{"one with only copied files", inVolume("copied"), inVolume("new"), "", ""},
		{"one with a copied file that a service has changed", inVolume("edited"), inVolume("new"), emptied, ""},
		{"one that the service only reads", readOnly(inVolume("full")), inVolume("new"), "", ""},

		{"a folder gives way to a new volume", inFolder("/srv"), inVolume("new"), emptied, ""},
		{"to an empty one", inFolder("/srv"), inVolume("used-empty"), emptied, ""},
		{"to the rest of a failed import", inFolder("/srv"), inVolume("unfinished"), emptied, ""},
		{"to older data", inFolder("/srv"), inVolume("kept"), "would get the earlier data", ""},
		{"to a volume that a service has filled", inFolder("/srv"), inVolume("used"), "", ""},
		{"to its import", inFolder("/srv"), inVolume("imported"), "", ""},
		{"to the import of another folder", inFolder("/mnt"), inVolume("imported"), "", ""},
		{"to the import of its parent", inFolder("/srv/db"), inVolume("imported"), "would get /srv, but has /srv/db", ""},
		{"to another folder", inFolder("/srv"), inFolder("/mnt"), "", toFolder},
		{"to a share", inFolder("/srv"), onNAS("nas:/data"), "", toFolder},
		{"to a local copy of its file", inFolder("/srv"), inVolume("new", rowsFile("a")), "", ""},
		{"to a volume for ~", inFolder("/srv"), inVolume("home"), "write its absolute path", ""},
		{"an empty folder, to a new volume", inFolder("/empty"), inVolume("new"), "", ""},
		{"an empty folder, to another", inFolder("/empty"), inFolder("/mnt"), "", ""},
		{"a folder that no instance shows", inFolder("/destroyed"), inVolume("new"), emptied, ""},
		{"an external volume, to an import", external, inVolume("imported"), "", ""},
		{"a share, to another", onNAS("nas:/data"), onNAS("nas:/new"), "", toFolder},
		{"a folder that it only reads", readOnly(inFolder("/srv")), inVolume("new"), "", "Folder is no longer mounted"},
		{"that folder, to its import", readOnly(inFolder("/srv")), inVolume("imported"), "", ""},
		{"that folder, to another", readOnly(inFolder("/srv")), inFolder("/mnt"), "", ""},

		{"data gives way to shared storage", inVolume("full"), inSharedStorage("/mnt"), "", toFolder},
		{"an empty volume, to shared storage", inVolume("empty"), inSharedStorage("/mnt"), "", ""},
		{"shared data gives way to a new volume", inSharedStorage("/mnt"), inVolume("new"), emptied, ""},
		{"shared data that it only reads", readOnly(inSharedStorage("/mnt")), inVolume("new"), emptied, ""},
		{"shared data, to the root disk", inSharedStorage("/mnt"), location{}, "is no VOLUME of the new image", ""},
		{"an empty shared volume, to the root disk", inSharedStorage("/empty"), location{}, "", ""},
	} {
		w := ready
		w.findings = &findings{}
		err := w.checkRemount(t.Context(), remountOf(c.from, c.to))

		if warns := titlesOf(w.findings.warnings); !says(err, c.refuses) || warns != c.warns {
			t.Errorf("%s: it warns %q, and refuses with %v", c.what, warns, err)
		}
		if looks := len(w.findings.sharedFoldersToVerify) > 0; looks != (c.warns == toFolder && c.to.inSharedStorage) {
			t.Errorf("%s: the apply looks into shared storage: %t", c.what, looks)
		}
		if looks := len(w.findings.foldersToVerify) > 0; looks != (c.warns == toFolder && c.to.isServerFolder() && !c.to.inSharedStorage) {
			t.Errorf("%s: the apply looks into the folder: %t", c.what, looks)
		}
	}
}

func TestWhoHasLastUsedTheNewMount(t *testing.T) {
	stored := func(name string, usedBy ...string) volume.Stored {
		return volume.Stored{StorageVolume: incus.StorageVolume{Name: name, UsedBy: usedBy, Config: map[string]string{keyLeftShared: "/mnt"}}}
	}
	p := deployed{volumes: map[string]volume.Stored{"shop-full": stored("shop-full"), "shop-theirs": stored("shop-theirs", "/1.0/instances/other")}}
	p.dataHistory.Volumes = []volume.Stored{stored("shop-0"), stored("photos")}

	for _, c := range []struct {
		what     string
		from, to location
		want     dataloss.Target
	}{
		{"the shared folder that a volume has replaced", inVolume("full"), inSharedStorage("/mnt/data"), dataloss.Outdated},
		{"that path as a folder of the server", inVolume("full"), inFolder("/mnt/data"), dataloss.InUse},
		{"a new volume", inVolume("full"), inVolume("new"), dataloss.InUse},
		{"an external volume", inVolume("full"), location{volume: renderer.Volume{Name: "photos", Existing: "photos"}}, dataloss.InUse},
		{"a volume of another instance", inVolume("full"), inVolume("theirs"), dataloss.InUse},
		{"the same after a folder", inFolder("/srv"), inVolume("theirs"), dataloss.Outdated},
		{"the volume of a replica", inFolder("/srv"), inVolume("0"), dataloss.InUse},
	} {
		if got := p.targetOf(remount{from: c.from, to: c.to}); got != c.want {
			t.Errorf("%s: got %d, want %d", c.what, got, c.want)
		}
	}
}
