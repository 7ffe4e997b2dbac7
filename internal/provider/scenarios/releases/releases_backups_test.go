package releases_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// applications are the resources of backups.tf besides the backup, in the order of their creation.
var applications = []string{"door", "photos", "store", "wiki", "nas"}

// upgradeAgent applies the unchanged configuration of a backup or a monitor.
func upgradeAgent(r *TestResource) {
	r.T.Helper()
	r.MustNot("refresh", r.Refresh())
	r.Expect("status", "outdated")
	r.MustApply(r.Arguments())
	r.MustBeSettled(r.Arguments())
}

func TestUpgradeReplacesOnlyTheAgent(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithBackups, "backups.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		for _, name := range applications {
			resources[name].MustStayAsItIs(name)
		}
		before := w.Incus.Instances()
		upgradeAgent(resources["offsite"])
		for _, was := range before {
			is, _ := w.Incus.Instance(was.Name)
			same := is.Running() && is.LastUsedAt.Equal(was.LastUsedAt) && is.Config["volatile.uuid"] == was.Config["volatile.uuid"]
			if same == (was.Name == TheAgent) {
				t.Errorf("%s was started at %s, and now at %s", was.Name, was.LastUsedAt, is.LastUsedAt)
			}
		}
		for _, name := range applications {
			resources[name].MustStayAsItIs(name)
		}
		resources["nas"].Expect("backup_drill", "passed")
	})
}

func TestBackupsOfEarlierReleasesAreRestored(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithBackups, "backups.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		configs := map[string]Values{}
		for _, name := range slices.Backward(applications) {
			configs[name] = resources[name].Arguments()
			resources[name].MustNot("destroy "+name, resources[name].Destroy())
		}
		for _, v := range w.Incus.Volumes() {
			w.Incus.RemoveVolume(incustest.DefaultPool, v.Name)
		}
		upgradeAgent(resources["offsite"])
		for _, name := range applications {
			config := configs[name]
			if config["backup"] != nil {
				config = BackedUp(config, "restore", "latest", "max_pause", "5m")
			}
			resources[name].MustApply(config)
		}
		for _, volume := range []string{"photos-db", "photos-library", "wiki-0-cache", "store-0-cache", "nas-cache"} {
			if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, volume); got != BackedUpData {
				t.Errorf("volume %s has %q, want %q", volume, got, BackedUpData)
			}
		}
	})
}

// forEachRelease runs a test on the replay of a file of each release.
func forEachRelease(t *testing.T, releases []string, file string, test func(t *testing.T, w *World, resources map[string]*TestResource)) {
	t.Helper()
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			w, resources := Replay(t, filepath.Join("testdata", "releases", release, file))
			test(t, w, resources)
		})
	}
}

func TestTheRestorePointOfAClusterOpens(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithClusterBackups, "cluster.json", func(t *testing.T, _ *World, resources map[string]*TestResource) {
		keys := resources["keys"]
		keys.GainsAnUpdate = true // its control port is closed
		keys.MustStayAsItIs("keys")
		keys.GainsAnUpdate = false
		upgradeAgent(resources["offsite"])
		keys.MustStayAsItIs("keys")
		const point = "keys-g0-v3.5.16"
		Mentions(t, keys.Plan(With(keys.Arguments(), "restore_point", "other")).Diagnostics, point)
		keys.MustNot("plan the return", keys.Plan(With(keys.Arguments(), "restore_point", point)).Diagnostics)
	})
}
