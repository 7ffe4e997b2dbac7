package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestRemountsOfAnEdit(t *testing.T) {
	mounts := func(volumes ...renderer.Volume) renderer.App {
		return renderer.App{AppSpec: renderer.AppSpec{Name: "shop-web", Volumes: volumes}}
	}
	common := func(key, named, at string) renderer.Volume {
		return renderer.Volume{Name: key, Path: at, Common: &renderer.CommonVolume{Owner: "shop", Key: key, Named: named}}
	}
	one, named := mounts(common("web-data", "", "/data")), mounts(common("db", "shop_db", "/data"))
	several := mounts(renderer.Volume{Name: "web-data", Path: "/data"})
	data, srv := []string{"/data"}, []string{"/srv"}
	atSrv := common("web-srv", "", "/srv")
	part := common("db", "shop_db", "/data")
	part.Subpath = "/a"
	folder := func(source string) (a renderer.App) {
		a.Devices = map[string]map[string]string{"data": {"type": "disk", "source": source, "path": "/data"}}
		return a
	}
	shared := folder("/mnt/web-data")
	shared.Container.Options.SharedVolumes = []launcher.SharedVolume{{Folder: "/mnt/web-data", Path: "/data"}}
	for name, c := range map[string]struct {
		edit mountEdit
		want string
	}{
		"nothing":          {mountEdit{oldApp: one, newApp: one}, ""},
		"the same replica": {mountEdit{oldApp: withReplicaVolumes(several, "0"), newApp: withReplicaVolumes(several, "0")}, ""},
		"fewer replicas":   {mountEdit{oldApp: withReplicaVolumes(several, "0"), newApp: one}, "/data: shop-web-0-web-data to shop-web-data"},
		"more replicas":    {mountEdit{oldApp: one, newApp: withReplicaVolumes(several, "0")}, "/data: shop-web-data to shop-web-0-web-data"},
		"one on each node": {
			mountEdit{oldApp: withReplicaVolumes(several, "0"), newApp: withReplicaVolumes(several, "m1")},
			"/data: shop-web-0-web-data to shop-web-m1-web-data",
		},
		"a name":           {mountEdit{oldApp: one, newApp: named}, "/data: shop-web-data to shop-db"},
		"start_empty":      {mountEdit{oldApp: one, newApp: named, startEmpty: data}, ""},
		"a major version":  {mountEdit{oldApp: one, newApp: named, changesMajorVersion: true}, ""},
		"a removed mount":  {mountEdit{oldApp: named, newApp: mounts(), oldImageVolumes: data}, ""},
		"a dropped VOLUME": {mountEdit{oldApp: one, newApp: mounts(), oldImageVolumes: data}, "/data: shop-web-data to "},
		"a moved VOLUME": {
			mountEdit{oldApp: named, newApp: mounts(named.Volumes[0], common("web-srv", "", "/srv")), oldImageVolumes: data, newImageVolumes: []string{"/srv"}},
			"/srv: shop-db to shop-web-srv",
		},
		"a name for a VOLUME": {
			mountEdit{oldApp: one, newApp: named, oldImageVolumes: data, newImageVolumes: data}, "/data: shop-web-data to shop-db",
		},
		"a part of the volume":                   {mountEdit{oldApp: named, newApp: mounts(part)}, "/data: shop-db to shop-db"},
		"a major version that leaves its folder": {mountEdit{oldApp: folder("/srv/a"), newApp: named, changesMajorVersion: true}, "/data:  to shop-db"},
		"a major version in another folder":      {mountEdit{oldApp: folder("/srv/a"), newApp: folder("/srv/b"), changesMajorVersion: true}, ""},
		"a removed anonymous volume":             {mountEdit{oldApp: one, newApp: mounts()}, ""},
		"a removed volume in shared storage":     {mountEdit{oldApp: shared, newApp: mounts()}, ""},
		"a dropped VOLUME in shared storage":     {mountEdit{oldApp: shared, newApp: mounts(), oldImageVolumes: data}, "/data:  to "},
		"a dropped VOLUME, mounted elsewhere":    {mountEdit{oldApp: one, newApp: mounts(common("web-data", "", "/old")), oldImageVolumes: data}, ""},
		"a dropped VOLUME beside a new mount":    {mountEdit{oldApp: one, newApp: mounts(atSrv), oldImageVolumes: data}, "/data: shop-web-data to "},
		"a dropped VOLUME above a new mount": {
			mountEdit{oldApp: one, newApp: mounts(common("db", "shop_db", "/data/db")), oldImageVolumes: data},
			"/data/db: shop-web-data to shop-db; /data: shop-web-data to ",
		},
		"a dropped VOLUME beside an old one": {
			mountEdit{oldApp: one, newApp: mounts(atSrv), oldImageVolumes: []string{"/data", "/srv"}, newImageVolumes: srv}, "/data: shop-web-data to ",
		},
		"a moved VOLUME, old mount gone": {
			mountEdit{oldApp: named, newApp: mounts(atSrv), oldImageVolumes: data, newImageVolumes: srv}, "/srv: shop-db to shop-web-srv",
		},
		"a moved VOLUME with start_empty": {
			mountEdit{oldApp: named, newApp: mounts(atSrv), oldImageVolumes: data, newImageVolumes: srv, startEmpty: data}, "",
		},
		"a moved VOLUME that was a folder": {mountEdit{oldApp: folder("/srv/a"), newApp: mounts(atSrv), oldImageVolumes: data, newImageVolumes: srv}, ""},
		"a moved VOLUME with a name": {
			mountEdit{oldApp: named, newApp: mounts(common("new", "shop_new", "/srv")), oldImageVolumes: data, newImageVolumes: srv}, "",
		},
		"a moved VOLUME whose data is set aside": {
			mountEdit{oldApp: named, newApp: mounts(common("db", "shop_db", "/old"), atSrv), oldImageVolumes: data, newImageVolumes: srv}, "",
		},
		"a VOLUME that becomes its parent": {
			mountEdit{oldApp: mounts(common("db", "shop_db", "/data/db")), newApp: one, oldImageVolumes: []string{"/data/db"}, newImageVolumes: data},
			"/data/db: shop-db to shop-web-data",
		},
		"a further VOLUME": {
			mountEdit{oldApp: named, newApp: mounts(named.Volumes[0], common("web-srv", "", "/srv")), oldImageVolumes: data,
				newImageVolumes: []string{"/data", "/srv"}},
			"",
		},
	} {
		var got []string
		for _, m := range c.edit.remounts() {
			got = append(got, fmt.Sprintf("%s: %s to %s", m.mountPath, m.from.storageName(), m.to.storageName()))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
