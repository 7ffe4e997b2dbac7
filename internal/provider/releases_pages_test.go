package provider_test

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestEarlierRenamedStackKeepsItsPagesAndTheAgeOfABuild(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithPages, "renamed.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		journal, config := resources["diary"], resources["diary"].arguments()
		web, _ := w.incus.Instance("journal-web")
		if pages := page.Parse(web.Config[app.KeyPages]).Working(); len(pages) != 1 || pages[0].Status != 200 {
			t.Errorf("the pages are %v, want one that answers 200", pages)
		}

		w.clock.now = web.LastUsedAt.Add(71 * time.Hour) // the release saw the build some seconds after that start
		journal.mustStayAsItIs("journal")
		warns(t, journal.plan(config).diagnostics, "Update waits", "1.35.0")
		if n := w.incus.Count(changesObjects); n > 0 {
			t.Errorf("refresh and plan have sent %d writes", n)
		}

		w.pass(2 * time.Hour)
		journal.mustNot("refresh", journal.refresh())
		journal.mustApply(config)
		journal.expect("services.web.version", "1.35.0")
	})
}

func TestRenamingThatAnEarlierReleaseLeftUnfinishedIsContinued(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithPages, "renaming.json", func(t *testing.T, w *world, _ map[string]*testResource) {
		release := path.Base(t.Name())
		w.incus.OnRead = listensAsRecorded
		w.incus.AddContainerImage(followedServer, "vaultwarden/server:latest", app.ImageConfig{Command: []string{"web"}})
		w.incus.AddContainerImage("https://docker.io", "example/service:1", app.ImageConfig{Command: []string{"web"}})
		config := values{
			"name": "journal", "renamed_from": "diary", "files": []any{"testdata/releases/" + release + "/diary/compose.yaml"},
			"variables": values{"REGISTRY": strings.TrimPrefix(followedServer, "https://")},
		}

		w.stack().mustApply(config)
		for _, volume := range []string{"journal-data", "journal-db"} {
			w.volumeHas("", volume, ownData)
		}
		for _, v := range w.incus.Volumes() {
			if v.Config[app.KeyRenaming] != "" || v.Config[app.KeyStack] == "diary" {
				t.Errorf("volume %s still has the tags %v", v.Name, v.Config)
			}
		}
	})
}

func TestEarlierSharedStorageStaysAndItsStaleFolderIsRefused(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithPages, "shared.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		gallery, before := resources["gallery"], w.incus.Instances()
		upgradeLinks(gallery)
		w.hasReplacedOnlyAgentsAndLinks(before)

		w.appends("gallery-index", "/cache/rows", "second")
		shared := with(gallery.arguments(), "volumes", nil)
		shared["overrides"] = values{"web": values{"share_safe": "each upload has its own name"}}
		says(t, gallery.plan(shared).diagnostics, "Change refused", "would get the earlier data of /var/tmp/nas/default/gallery")

		gallery.mustNot("destroy", gallery.destroy())
		w.has()
		w.stores("gallery-index", "gallery-index@m1")
	})
}
