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
	shared.Container.Options.Shared = []launcher.SharedVolume{{Folder: "/mnt/web-data", Path: "/data"}}
	for name, c := range map[string]struct {
		edit mountEdit
		want string
	}{
		"nothing":          {mountEdit{before: one, now: one}, ""},
		"the same replica": {mountEdit{before: withReplicaVolumes(several, "0"), now: withReplicaVolumes(several, "0")}, ""},
		"fewer replicas":   {mountEdit{before: withReplicaVolumes(several, "0"), now: one}, "/data: shop-web-0-web-data to shop-web-data"},
		"more replicas":    {mountEdit{before: one, now: withReplicaVolumes(several, "0")}, "/data: shop-web-data to shop-web-0-web-data"},
		"one on each node": {
			mountEdit{before: withReplicaVolumes(several, "0"), now: withReplicaVolumes(several, "m1")}, "/data: shop-web-0-web-data to shop-web-m1-web-data",
		},
		"a name":           {mountEdit{before: one, now: named}, "/data: shop-web-data to shop-db"},
		"start_empty":      {mountEdit{before: one, now: named, startEmpty: data}, ""},
		"a major version":  {mountEdit{before: one, now: named, newMajor: true}, ""},
		"a removed mount":  {mountEdit{before: named, now: mounts(), declaredBefore: data}, ""},
		"a dropped VOLUME": {mountEdit{before: one, now: mounts(), declaredBefore: data}, "/data: shop-web-data to "},
		"a moved VOLUME": {
			mountEdit{before: named, now: mounts(named.Volumes[0], common("web-srv", "", "/srv")), declaredBefore: data, declaredNow: []string{"/srv"}},
			"/srv: shop-db to shop-web-srv",
		},
		"a name for a VOLUME": {
			mountEdit{before: one, now: named, declaredBefore: data, declaredNow: data}, "/data: shop-web-data to shop-db",
		},
		"a part of the volume":                   {mountEdit{before: named, now: mounts(part)}, "/data: shop-db to shop-db"},
		"a major version that leaves its folder": {mountEdit{before: folder("/srv/a"), now: named, newMajor: true}, "/data:  to shop-db"},
		"a major version in another folder":      {mountEdit{before: folder("/srv/a"), now: folder("/srv/b"), newMajor: true}, ""},
		"a removed anonymous volume":             {mountEdit{before: one, now: mounts()}, ""},
		"a removed volume in shared storage":     {mountEdit{before: shared, now: mounts()}, ""},
		"a dropped VOLUME in shared storage":     {mountEdit{before: shared, now: mounts(), declaredBefore: data}, "/data:  to "},
		"a dropped VOLUME, mounted elsewhere":    {mountEdit{before: one, now: mounts(common("web-data", "", "/old")), declaredBefore: data}, ""},
		"a dropped VOLUME beside a new mount":    {mountEdit{before: one, now: mounts(atSrv), declaredBefore: data}, "/data: shop-web-data to "},
		"a dropped VOLUME above a new mount": {
			mountEdit{before: one, now: mounts(common("db", "shop_db", "/data/db")), declaredBefore: data},
			"/data/db: shop-web-data to shop-db; /data: shop-web-data to ",
		},
		"a dropped VOLUME beside an old one": {
			mountEdit{before: one, now: mounts(atSrv), declaredBefore: []string{"/data", "/srv"}, declaredNow: srv}, "/data: shop-web-data to ",
		},
		"a moved VOLUME, old mount gone": {
			mountEdit{before: named, now: mounts(atSrv), declaredBefore: data, declaredNow: srv}, "/srv: shop-db to shop-web-srv",
		},
		"a moved VOLUME with start_empty":  {mountEdit{before: named, now: mounts(atSrv), declaredBefore: data, declaredNow: srv, startEmpty: data}, ""},
		"a moved VOLUME that was a folder": {mountEdit{before: folder("/srv/a"), now: mounts(atSrv), declaredBefore: data, declaredNow: srv}, ""},
		"a moved VOLUME with a name": {
			mountEdit{before: named, now: mounts(common("new", "shop_new", "/srv")), declaredBefore: data, declaredNow: srv}, "",
		},
		"a moved VOLUME whose data is set aside": {
			mountEdit{before: named, now: mounts(common("db", "shop_db", "/old"), atSrv), declaredBefore: data, declaredNow: srv}, "",
		},
		"a VOLUME that becomes its parent": {
			mountEdit{before: mounts(common("db", "shop_db", "/data/db")), now: one, declaredBefore: []string{"/data/db"}, declaredNow: data},
			"/data/db: shop-db to shop-web-data",
		},
		"a further VOLUME": {
			mountEdit{before: named, now: mounts(named.Volumes[0], common("web-srv", "", "/srv")), declaredBefore: data,
				declaredNow: []string{"/data", "/srv"}},
			"",
		},
	} {
		var got []string
		for _, m := range c.edit.remounts() {
			got = append(got, fmt.Sprintf("%s: %s to %s", m.at, m.from.storageName(), m.to.storageName()))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
