package stack

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestWhichMountKeepsADatabaseFromItsUpgrade(t *testing.T) {
	for at, want := range map[string]string{
		"/var/lib/postgresql":             "",
		"/var/lib/postgresql/data":        "",
		"/var/lib/postgresql/data-old":    "",
		"/var/lib/postgresql/data/pg_wal": "is a mount inside its data folder",
	} {
		var a renderer.App
		a.Volumes = []renderer.Volume{{Path: at, Common: &renderer.CommonVolume{Owner: "shop", Key: "db"}}}

		if err := checkInnerMounts(a, "/var/lib/postgresql/data/"); !says(err, want) {
			t.Errorf("%s: got %v", at, err)
		}
	}
}
