package releases_test

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestEarlierRenamedStackKeepsItsPagesAndTheAgeOfABuild(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithPages, "renamed.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		journal, config := resources["diary"], resources["diary"].Arguments()
		web, _ := w.Incus.Instance("journal-web")
		if pages := page.Parse(web.Config[app.KeyPages]).Working(); len(pages) != 1 || pages[0].Status != 200 {
			t.Errorf("the pages are %v, want one that answers 200", pages)
		}

		w.Clock.Time = web.LastUsedAt.Add(71*time.Hour - time.Minute) // the release saw the build some seconds after that start
		journal.MustStayAsItIs("journal")
		Warns(t, journal.Plan(config).Diagnostics, "Update waits", "1.35.0")

		w.Pass(2 * time.Hour)
		journal.MustNot("refresh", journal.Refresh())
		journal.MustApply(config)
		journal.Expect("services.web.version", "1.35.0")
	})
}

func TestRenamingThatAnEarlierReleaseLeftUnfinishedIsContinued(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithPages, "renaming.json", func(t *testing.T, w *World, _ map[string]*TestResource) {
		release := path.Base(t.Name())
		w.Incus.OnRead = ListensAsRecorded
		w.Incus.AddContainerImage(FollowedServer, "vaultwarden/server:latest", app.ImageConfig{Command: []string{"web"}})
		w.Incus.AddContainerImage("https://docker.io", "example/service:1", app.ImageConfig{Command: []string{"web"}})
		config := Values{
			"name": "journal", "renamed_from": "diary", "files": []any{"testdata/releases/" + release + "/diary/compose.yaml"},
			"variables": Values{"REGISTRY": strings.TrimPrefix(FollowedServer, "https://")},
		}

		w.Stack().MustApply(config)
		for _, volume := range []string{"journal-data", "journal-db"} {
			w.VolumeHas("", volume, OwnData)
		}
		for _, v := range w.Incus.Volumes() {
			if v.Config[app.KeyRenaming] != "" || v.Config[app.KeyStack] == "diary" {
				t.Errorf("volume %s still has the tags %v", v.Name, v.Config)
			}
		}
	})
}

func TestEarlierSharedStorageStaysAndItsStaleFolderIsRefused(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithPages, "shared.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		gallery, before := resources["gallery"], w.Incus.Instances()
		upgradeLinks(gallery)
		w.HasReplacedOnlyAgentsAndLinks(before)

		w.Appends("gallery-index", "/cache/rows", "second")
		shared := With(gallery.Arguments(), "volumes", Values{"index": Values{"shared": "plain files"}})
		shared["overrides"] = Values{"web": Values{"share_safe": "each upload has its own name"}}
		Says(t, gallery.Plan(shared).Diagnostics, "Change refused", "would get the earlier data of /var/tmp/nas/default/gallery")

		gallery.MustNot("destroy", gallery.Destroy())
		w.Has()
		w.Stores("gallery-index", "gallery-index@m1")
	})
}
