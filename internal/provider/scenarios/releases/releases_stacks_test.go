package releases_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestEarlierStacksPortsAndFollowedTagsOpen(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		w.EndsAtOnce("shop-migrate")
		w.AnswersCurl()
		for name, r := range resources {
			r.MustStayAsItIs(name)
		}
		for _, name := range []string{"shop", "vault"} {
			Mentions(t, resources[name].Plan(resources[name].Arguments()).Diagnostics, "Update held back", "was rolled back")
		}
		for _, name := range []string{"shop", "vault", "wiki", "store"} {
			resources[name].MustNot("destroy "+name, resources[name].Destroy())
		}
		w.Has()
	})
}

// Drift shows only if the record of a service gives the hashes that its instance has.
func TestEarlierStackKeepsItsConfiguration(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		shop := resources["shop"]
		for service, instance := range map[string]string{"db_main": "shop-db-main", "web": "shop-web", "vault": "shop-vault"} {
			w.Must(w.Incus.Edit(instance, func(i *incus.Instance) { i.Config["limits.memory"] = "3GiB" }))
			shop.MustNot("refresh", shop.Refresh())
			shop.Expect("services."+service+".status", "drifted")
		}
	})
}

func TestEarlierStackCanBeImported(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		imported := w.Stack()
		imported.MustNot("import", imported.ImportBy("shop", nil))
		for _, name := range []string{"files", "variables", "overrides", "endpoints", "restore_points"} {
			imported.Expect(name, At(resources["shop"].State, name))
		}
		ofFiles := regexp.MustCompile(` (labels|port)=\S+`) // an import reads no files, so it leaves these null
		imported.Expect("services", ofFiles.ReplaceAllString(At(resources["shop"].State, "services"), " $1=-"))
	})
}

func TestEarlierRestorePointsAreRestored(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		volumes := []string{"shop-db", "wiki-0-cache", "store-0-cache"}
		for _, volume := range volumes {
			w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, volume, ChangedData))
		}
		w.EndsAtOnce("shop-migrate")
		shop, wiki := resources["shop"], resources["wiki"]
		variables := Values{"TAG": "1", "REGISTRY": At(shop.State, "variables.REGISTRY")}
		shop.MustApply(With(With(With(shop.Arguments(), "variables", variables), "restore_point", "shop-g0"), "overrides", nil))
		wiki.MustApply(With(With(wiki.Arguments(), "image", "example/service:1"), "restore_point", "wiki-g0-1"))
		for _, volume := range volumes {
			if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, volume); got != OwnData {
				t.Errorf("volume %s has %q, want %q", volume, got, OwnData)
			}
		}
	})
}

func TestWritableFileOfAnEarlierStackMovesToAVolume(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, WithStacks)
	w.EndsAtOnce("shop-migrate")
	w.Appends("shop-web", "/etc/motd", "written by the service")
	shop := resources["shop"]
	config := With(With(shop.Arguments(), "secrets_wo_version", 2), "overrides", nil)
	shop.MustApply(config)
	shop.MustBeSettled(config)
	w.Sees("shop-web", "/etc/motd", "written by the service")
	for _, volume := range []string{"shop-file-motd-txt", "shop-file-motd-txt/shop-g1"} {
		if got := w.Incus.VolumeFiles(incustest.DefaultPool, volume)["/file"]; got != "written by the service" {
			t.Errorf("%s has %q", volume, got)
		}
	}
}

func TestStackThatAnEarlierReleaseLeftUnfinishedIsRolledBack(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/releases/*/stack-killed-*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no recordings: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimPrefix(file, "testdata/releases/"), func(t *testing.T) {
			t.Parallel()
			w, resources := Replay(t, file)
			r, volumes := resources["pair"], []string{"pair-db", "pair-media"}
			for _, i := range w.Incus.Instances() {
				if i.Config[app.KeyVersion] == "3" && i.LastUsedAt.Unix() > 0 {
					w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, "pair-media", ChangedData))
				}
			}
			config := r.Arguments()
			r.MustNot("refresh", r.Refresh())
			r.MustApply(config)
			applied := At(r.State, "services")
			r.MustBeSettled(config)
			r.Expect("services", applied)
			w.Has("pair-db", "pair-web")
			for _, volume := range volumes {
				if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, volume); got != OwnData {
					t.Errorf("volume %s has %q, want %q", volume, got, OwnData)
				}
			}
		})
	}
}
