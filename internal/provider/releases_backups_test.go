package provider_test

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const (
	recordedPassword = "not-a-real-secret"
	backedUpData     = "rows of the backup"
)

// applications are the resources of backups.tf besides the backup, in the order of their creation.
var applications = []string{"door", "photos", "store", "wiki", "nas"}

// recordedAgent returns the settings of an agent or a monitor in a recording; empty for none.
func (w *world) recordedAgent(r recording.Stored) (settings backup.Settings) {
	w.t.Helper()
	for _, i := range r.Instances {
		if text := cmp.Or(i.Config[app.KeyAgent], i.Config[app.KeyMonitor]); text != "" {
			w.must(json.Unmarshal([]byte(text), &settings))
		}
	}
	return settings
}

// replayAgents gives the agents of a recording their certificates, their secrets and their repository.
func (w *world) replayAgents(client *incus.Client, r recording.Stored) {
	w.t.Helper()
	repository := backuptest.NewRepository()
	repository.AddKey(recordedPassword)
	for _, b := range r.Backups {
		w.must(repository.AddRecorded(b.Snapshot, b.Manifest, incustest.VolumeData{Content: backedUpData}))
	}
	w.replayed = w.newOffsite(repository)
	w.incus.SetHTTPSAddress(w.recordedAgent(r).Address)
	for _, c := range r.Certificates {
		block, _ := pem.Decode([]byte(c.Certificate))
		c.Certificate = base64.StdEncoding.EncodeToString(block.Bytes)
		w.must(client.CreateCertificate(w.t.Context(), c))
	}
	for _, agent := range r.Instances {
		if agent.Config[app.KeyAgent] == "" {
			continue
		}
		secrets := fmt.Sprintf(`{"settings": %s, "variables": {"RESTIC_PASSWORD": %q}}`, agent.Config[app.KeyAgent], recordedPassword)
		w.must(client.CreateInstanceDirectory(w.t.Context(), agent.Name, path.Dir(backup.SecretsFile), 0o755, 0, 0))
		w.must(client.CreateInstanceFile(w.t.Context(), agent.Name, backup.SecretsFile, incus.File{Content: strings.NewReader(secrets)}))
	}
}

// upgradeAgent applies the unchanged configuration of a backup or a monitor.
func upgradeAgent(r *testResource) {
	r.t.Helper()
	r.mustNot("refresh", r.refresh())
	r.expect("status", "outdated")
	r.mustApply(r.arguments())
	r.mustBeSettled(r.arguments())
}

func TestUpgradeReplacesOnlyTheAgent(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithBackups, "backups.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		for _, name := range applications {
			resources[name].mustStayAsItIs(name)
		}
		if n := w.incus.Count(changesObjects); n > 0 {
			t.Errorf("refresh and plan have sent %d writes", n)
		}
		before := w.incus.Instances()
		upgradeAgent(resources["offsite"])
		for _, was := range before {
			is, _ := w.incus.Instance(was.Name)
			same := is.Running() && is.LastUsedAt.Equal(was.LastUsedAt) && is.Config["volatile.uuid"] == was.Config["volatile.uuid"]
			if same == (was.Name == theAgent) {
				t.Errorf("%s was started at %s, and now at %s", was.Name, was.LastUsedAt, is.LastUsedAt)
			}
		}
		for _, name := range applications {
			resources[name].mustStayAsItIs(name)
		}
		resources["nas"].expect("backup_drill", "passed")
	})
}

func TestBackupsOfEarlierReleasesAreRestored(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithBackups, "backups.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		configs := map[string]values{}
		for _, name := range slices.Backward(applications) {
			configs[name] = resources[name].arguments()
			resources[name].mustNot("destroy "+name, resources[name].destroy())
		}
		for _, v := range w.incus.Volumes() {
			w.incus.RemoveVolume(incustest.DefaultPool, v.Name)
		}
		upgradeAgent(resources["offsite"])
		for _, name := range applications {
			config := configs[name]
			if config["backup"] != nil {
				config = backedUp(config, "restore", "latest", "max_pause", "5m")
			}
			resources[name].mustApply(config)
		}
		for _, volume := range []string{"photos-db", "photos-library", "wiki-0-cache", "store-0-cache", "nas-cache"} {
			if got, _ := w.incus.VolumeContent(incustest.DefaultPool, volume); got != backedUpData {
				t.Errorf("volume %s has %q, want %q", volume, got, backedUpData)
			}
		}
	})
}
