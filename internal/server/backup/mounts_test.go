package backup

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhereABackupStoresAPathOfAnInstance(t *testing.T) {
	var raw incus.Instance
	raw.ExpandedDevices = map[string]map[string]string{
		"root":   disk("pool=p path=/"),
		"data":   disk("pool=p source=shop-data path=/data"),
		"inner":  disk("pool=p source=shop-inner/part path=/data/inner"),
		"cache":  disk("pool=p source=shop-cache path=/data/cache"),
		"photos": disk("source=/srv/photos/2024 path=/photos"),
		"films":  disk("source=/srv/films path=/films"),
	}
	photos := FolderName("/srv/photos")
	m := Manifest{Volumes: []Volume{{Folder: "shop-data"}, {Folder: "shop-inner"}}, Folders: []Folder{{Path: "/srv/photos", Folder: photos}}}

	for name, want := range map[string]string{
		"/data":         "shop-data",
		"/data/a/b":     "shop-data/a/b",
		"/data/inner/a": "shop-inner/part/a",
		"/data/cache/a": "",
		"/database":     "",
		"/photos/a":     photos + "/2024/a",
		"/films/a":      "",
	} {
		if got := m.StoredPath(LayoutOf(raw), name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	for name, want := range map[string]string{"/shop-inner/part/a": "shop-inner/part/a", "/srv/photos/a": photos + "/a", "/srv": ""} {
		if got := m.StoredPath(m.Contents(), name); got != want {
			t.Errorf("%s without an instance: got %q, want %q", name, got, want)
		}
	}
}

func TestAPathHasOnlyTheStoredPathsOfItsMount(t *testing.T) {
	l := Layout{Mounts: []DataMount{{Path: "/data", Volume: "db-0-data", Seed: "db-data"}, {Path: "/plain", Volume: "v"}, {Path: "/x", Folder: "/srv/x"}}}
	l.Mounts = append(l.Mounts, DataMount{Path: "/z", Folder: "nas:/photos"})
	for name, want := range map[string]int{"/z/a": 3, "/data/a": 2, "/plain/a": 1, "/x/a": 3, "/etc": 0} {
		if got := l.StoredPaths(name); len(got) != want {
			t.Errorf("%s: got %q, want %d paths", name, got, want)
		}
	}
}
