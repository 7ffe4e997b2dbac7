package plan_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestDataOutsideRestorePoints(t *testing.T) {
	disk := func(source, readonly string) renderer.AppSpec {
		return renderer.AppSpec{Devices: map[string]map[string]string{"d": {"type": "disk", "source": source, "path": "/d", "readonly": readonly}}}
	}
	volume := func(owner string, v renderer.Volume) renderer.AppSpec {
		return renderer.AppSpec{Owner: owner, Volumes: []renderer.Volume{v}}
	}
	for name, one := range map[string]struct {
		spec  renderer.AppSpec
		joint bool
		want  string
	}{
		"folder":               {disk("/srv/data", ""), false, "folder /srv/data of the host"},
		"read-only folder":     {disk("/srv/data", "true"), false, ""},
		"folder of the system": {disk("/run/dbus", ""), false, ""},
		"graphics card":        {disk("/dev/dri", ""), false, ""},
		"disk":                 {disk("/dev/sdb1", ""), false, "disk /dev/sdb1 of the host"},
		"own volume":           {volume("shop", renderer.Volume{Name: "db"}), true, ""},
		"external volume":      {volume("shop", renderer.Volume{Existing: "media", Shared: true}), true, "the external volume media"},
		"read-only external":   {volume("shop", renderer.Volume{Existing: "media", Shared: true, ReadOnly: true}), true, ""},
		"existing, of an App":  {volume("", renderer.Volume{Existing: "media"}), false, ""},
		"shared":               {volume("", renderer.Volume{Name: "media", Shared: true}), false, "the shared volume media"},
		"shared, with restore": {volume("", renderer.Volume{Name: "media", Shared: true}), true, ""},
	} {
		got := plan.DesiredState{App: renderer.App{AppSpec: one.spec}}.OutsideRestorePoints(one.joint)
		if strings.Join(got, ", ") != one.want {
			t.Errorf("%s: got %q, want %q", name, got, one.want)
		}
	}
}
