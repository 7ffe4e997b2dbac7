package stack

import (
	"fmt"
	"strings"
	"testing"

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
	data := []string{"/data"}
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
