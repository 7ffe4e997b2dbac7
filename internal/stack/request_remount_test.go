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
		edit edit
		want string
	}{
		"nothing":          {edit{before: one, now: one}, ""},
		"the same replica": {edit{before: withVolumesOf(several, "0"), now: withVolumesOf(several, "0")}, ""},
		"fewer replicas":   {edit{before: withVolumesOf(several, "0"), now: one}, "/data: shop-web-0-web-data to shop-web-data"},
		"more replicas":    {edit{before: one, now: withVolumesOf(several, "0")}, "/data: shop-web-data to shop-web-0-web-data"},
		"one on each node": {
			edit{before: withVolumesOf(several, "0"), now: withVolumesOf(several, "m1")}, "/data: shop-web-0-web-data to shop-web-m1-web-data",
		},
		"a name":           {edit{before: one, now: named}, "/data: shop-web-data to shop-db"},
		"start_empty":      {edit{before: one, now: named, startEmpty: data}, ""},
		"a major version":  {edit{before: one, now: named, newMajor: true}, ""},
		"a removed mount":  {edit{before: named, now: mounts(), declaredBefore: data}, ""},
		"a dropped VOLUME": {edit{before: one, now: mounts(), declaredBefore: data}, "/data: shop-web-data to "},
		"a moved VOLUME": {
			edit{before: named, now: mounts(named.Volumes[0], common("web-srv", "", "/srv")), declaredBefore: data, declaredNow: []string{"/srv"}},
			"/srv: shop-db to shop-web-srv",
		},
		"a name for a VOLUME":                    {edit{before: one, now: named, declaredBefore: data, declaredNow: data}, "/data: shop-web-data to shop-db"},
		"a part of the volume":                   {edit{before: named, now: mounts(part)}, "/data: shop-db to shop-db"},
		"a major version that leaves its folder": {edit{before: folder("/srv/a"), now: named, newMajor: true}, "/data:  to shop-db"},
		"a major version in another folder":      {edit{before: folder("/srv/a"), now: folder("/srv/b"), newMajor: true}, ""},
		"a removed anonymous volume":             {edit{before: one, now: mounts()}, ""},
		"a removed volume in shared storage":     {edit{before: shared, now: mounts()}, ""},
		"a dropped VOLUME in shared storage":     {edit{before: shared, now: mounts(), declaredBefore: data}, "/data:  to "},
		"a dropped VOLUME, mounted elsewhere":    {edit{before: one, now: mounts(common("web-data", "", "/old")), declaredBefore: data}, ""},
		"a dropped VOLUME beside a new mount":    {edit{before: one, now: mounts(atSrv), declaredBefore: data}, "/data: shop-web-data to "},
		"a dropped VOLUME above a new mount": {
			edit{before: one, now: mounts(common("db", "shop_db", "/data/db")), declaredBefore: data},
			"/data/db: shop-web-data to shop-db; /data: shop-web-data to ",
		},
		"a dropped VOLUME beside an old one": {
			edit{before: one, now: mounts(atSrv), declaredBefore: []string{"/data", "/srv"}, declaredNow: srv}, "/data: shop-web-data to ",
		},
		"a moved VOLUME, old mount gone":   {edit{before: named, now: mounts(atSrv), declaredBefore: data, declaredNow: srv}, "/srv: shop-db to shop-web-srv"},
		"a moved VOLUME with start_empty":  {edit{before: named, now: mounts(atSrv), declaredBefore: data, declaredNow: srv, startEmpty: data}, ""},
		"a moved VOLUME that was a folder": {edit{before: folder("/srv/a"), now: mounts(atSrv), declaredBefore: data, declaredNow: srv}, ""},
		"a moved VOLUME with a name":       {edit{before: named, now: mounts(common("new", "shop_new", "/srv")), declaredBefore: data, declaredNow: srv}, ""},
		"a moved VOLUME whose data is set aside": {
			edit{before: named, now: mounts(common("db", "shop_db", "/old"), atSrv), declaredBefore: data, declaredNow: srv}, "",
		},
		"a VOLUME that becomes its parent": {
			edit{before: mounts(common("db", "shop_db", "/data/db")), now: one, declaredBefore: []string{"/data/db"}, declaredNow: data},
			"/data/db: shop-db to shop-web-data",
		},
		"a further VOLUME": {
			edit{before: named, now: mounts(named.Volumes[0], common("web-srv", "", "/srv")), declaredBefore: data, declaredNow: []string{"/data", "/srv"}}, "",
		},
	} {
		var got []string
		for _, m := range c.edit.remounts() {
			got = append(got, fmt.Sprintf("%s: %s to %s", m.at, m.from.holder(), m.to.holder()))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
