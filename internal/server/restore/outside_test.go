package restore

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichVolumeARestorePointLeavesOut(t *testing.T) {
	own := []inventory.App{{Replicas: map[string]*inventory.Replica{"0": {Active: &inventory.Instance{Name: "web"}}}}}
	const web, other, profile = "/1.0/instances/web?project=home", "/1.0/instances/other", "/1.0/profiles/default"
	for _, c := range []struct {
		what, stack string
		volume      renderer.Volume
		users       []string
		outside     bool
	}{
		{"a volume of a stack", "shop", renderer.Volume{}, []string{web}, false},
		{"a volume that an agent or another instance has mounted too", "shop", renderer.Volume{}, []string{web, other}, false},
		{"an external volume of a stack", "shop", renderer.Volume{Existing: "media"}, []string{web}, true},
		{"an existing volume of an App", "", renderer.Volume{Existing: "media"}, []string{web}, false},
		{"a volume that the replicas share", "", renderer.Volume{Shared: true}, []string{web}, false},
		{"a shared one that a profile has", "", renderer.Volume{Shared: true}, []string{web, profile}, false},
		{"a shared one that another instance has", "", renderer.Volume{Shared: true}, []string{web, other}, true},
	} {
		v := withConfig(Volume{}, renderer.App{AppSpec: renderer.AppSpec{Owner: c.stack}}, c.volume)
		have := &volume.Stored{StorageVolume: incus.StorageVolume{UsedBy: c.users}}
		if got := v.isExcluded(have, own); got != c.outside {
			t.Errorf("%s: it is left out: %t", c.what, got)
		}
	}
}

// A return is rejected if the restore point lacks a volume, unless it leaves that volume unchanged.
func TestWhichVolumeAReturnSpares(t *testing.T) {
	const had, lacked = true, false
	apps := []App{{Name: "web"}, {Name: "db", Upstream: true}}
	var (
		ofAll    = Point{Owner: "shop", Reason: Update, IsJoint: true, Apps: apps}
		ofOne    = Point{Owner: "shop", Reason: Update, Apps: apps}
		ofBackup = Point{Owner: "shop", Reason: Backup, IsJoint: true, Apps: apps}
	)
	for _, c := range []struct {
		what   string
		point  Point
		volume Volume
		had    bool
		spared bool
	}{
		{"a volume that it has", ofAll, Volume{App: "web"}, had, false},
		{"a volume that it lacks", ofAll, Volume{App: "web"}, lacked, false},
		{"a volume that a single replica's lacks", ofOne, Volume{App: "web"}, lacked, false},
		{"an external one, even if it has that", ofAll, Volume{App: "web", isExternal: true}, had, true},
		{"a single file that it has", ofAll, Volume{App: "web", isSingleFile: true}, had, false},
		{"a single file from after it", ofAll, Volume{App: "web", isSingleFile: true}, lacked, true},
		{"an adopted folder that it has", ofAll, Volume{App: "web", replacesFolder: true}, had, false},
		{"a folder that was adopted after it", ofAll, Volume{App: "web", replacesFolder: true}, lacked, true},

		{"a shared one that it has", ofOne, Volume{App: "web", Shared: true}, had, false},
		{"a shared one that a single replica's lacks", ofOne, Volume{App: "web", Shared: true}, lacked, true},
		{"a shared one that that of all replicas lacks", ofAll, Volume{App: "web", Shared: true}, lacked, false},
		{"a shared, existing one that it lacks", ofAll, Volume{App: "web", Shared: true, IsUnmanaged: true}, lacked, true},

		{"a volume that a backup has", ofBackup, Volume{App: "web"}, had, false},
		{"a volume that a backup has excluded", ofBackup, Volume{App: "web"}, lacked, true},
		{"a volume of the owner that a backup has excluded", ofBackup, Volume{App: "shop"}, lacked, true},
		{"a volume of an upstream that a backup lacks", ofBackup, Volume{App: "db"}, lacked, false},
		{"a volume of an App that a backup lacks", ofBackup, Volume{App: "new"}, lacked, false},
	} {
		c.volume.Name = "data"
		if c.had {
			c.point.Volumes = []Volume{c.volume}
		}
		if got := c.point.leavesUnchanged(c.volume); got != c.spared {
			t.Errorf("%s: it is spared: %t", c.what, got)
		}
	}
}

func TestOnlyAVolumeWithAFolderIsAdopted(t *testing.T) {
	for folder, want := range map[string]bool{"": false, "/srv/db": true} {
		v := withConfig(Volume{}, renderer.App{}, renderer.Volume{Common: &renderer.CommonVolume{Folder: folder}})
		if v.replacesFolder != want {
			t.Errorf("with the folder %q, it is adopted: %t", folder, v.replacesFolder)
		}
	}
}

func TestWhichVolumesAreTheSame(t *testing.T) {
	managed, existing := Volume{Name: "data", Pool: "a"}, Volume{Name: "data", Pool: "a", IsUnmanaged: true}
	moved := Volume{Name: "data", Pool: "b"}
	for _, c := range []struct {
		what     string
		one, two Volume
		same     bool
	}{
		{"another name", managed, Volume{Name: "logs", Pool: "a"}, false},
		{"a managed one that has moved", managed, moved, true},
		{"an existing one in its pool", existing, existing, true},
		{"an existing one and its namesake in another pool", existing, moved, false},
	} {
		if c.one.sameAs(c.two) != c.same || c.two.sameAs(c.one) != c.same {
			t.Errorf("%s: they are the same: %t", c.what, !c.same)
		}
	}
}
