package provider_test

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const withStacks = "testdata/releases/4a513180/containers.json"

// mustStayAsItIs fails if a refresh changes the state, or if a plan before or after it has a change.
func (r *testResource) mustStayAsItIs(name string) {
	r.t.Helper()
	config, before := r.arguments(), r.state
	r.mustPlanNothing(name+" without a refresh", config)
	r.mustNot("refresh "+name, r.refresh())
	differences, _ := before.Diff(r.state)
	if differences = slices.DeleteFunc(differences, fillsNewAttribute(before)); len(differences) > 0 {
		r.t.Errorf("the refresh has changed %s: %v", name, differences)
	}
	r.mustPlanNothing(name, config)
}

// fillsNewAttribute matches the first value of the computed attribute that no release has stored.
func fillsNewAttribute(before tftypes.Value) func(tftypes.ValueDiff) bool {
	const name = "restore_point_details"
	return func(d tftypes.ValueDiff) bool {
		return tftypes.AttributeName(name).Equal(d.Path.NextStep()) && fields(before)[name].IsNull()
	}
}

func TestEarlierStacksPortsAndFollowedTagsPlanNoChange(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		for name, r := range resources {
			r.mustStayAsItIs(name)
		}
		for _, name := range []string{"shop", "vault"} {
			mentions(t, resources[name].plan(resources[name].arguments()).diagnostics, "Update held back", "was rolled back")
		}
		if n := w.incus.Count(incustest.Request.Mutating); n > 0 {
			t.Errorf("refresh and plan have sent %d writes", n)
		}
		for _, name := range []string{"shop", "vault", "wiki", "store"} {
			resources[name].mustNot("destroy "+name, resources[name].destroy())
		}
		w.has()
	})
}

// Drift shows only if the record of a service gives the hashes that its instance has.
func TestEarlierStackKeepsItsConfiguration(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		shop := resources["shop"]
		for service, instance := range map[string]string{"db_main": "shop-db-main", "web": "shop-web", "vault": "shop-vault"} {
			w.must(w.incus.Edit(instance, func(i *incus.Instance) { i.Config["limits.memory"] = "3GiB" }))
			shop.mustNot("refresh", shop.refresh())
			shop.expect("services."+service+".status", "drifted")
		}
	})
}

func TestEarlierStackCanBeImported(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		imported := w.stack()
		imported.mustNot("import", imported.importBy("shop", nil))
		for _, name := range []string{"files", "variables", "overrides", "endpoints", "restore_points"} {
			imported.expect(name, at(resources["shop"].state, name))
		}
		ofFiles := regexp.MustCompile(` (labels|port)=\S+`) // an import reads no files, so it leaves these null
		imported.expect("services", ofFiles.ReplaceAllString(at(resources["shop"].state, "services"), " $1=-"))
	})
}

func TestEarlierRestorePointsAreRestored(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithStacks, "containers.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		volumes := []string{"shop-db", "wiki-0-cache", "store-0-cache"}
		for _, volume := range volumes {
			w.must(w.incus.SetVolumeContent(incustest.DefaultPool, volume, changedData))
		}
		w.endsAtOnce("shop-migrate")
		shop, wiki := resources["shop"], resources["wiki"]
		variables := values{"TAG": "1", "REGISTRY": at(shop.state, "variables.REGISTRY")}
		shop.mustApply(with(with(with(shop.arguments(), "variables", variables), "restore_point", "shop-g0"), "overrides", nil))
		wiki.mustApply(with(with(wiki.arguments(), "image", "example/service:1"), "restore_point", "wiki-g0-1"))
		for _, volume := range volumes {
			if got, _ := w.incus.VolumeContent(incustest.DefaultPool, volume); got != ownData {
				t.Errorf("volume %s has %q, want %q", volume, got, ownData)
			}
		}
	})
}

func TestWritableFileOfAnEarlierStackMovesToAVolume(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, withStacks)
	w.endsAtOnce("shop-migrate")
	w.appends("shop-web", "/etc/motd", "written by the service")
	shop := resources["shop"]
	config := with(with(shop.arguments(), "secrets_wo_version", 2), "overrides", nil)
	shop.mustApply(config)
	shop.mustBeSettled(config)
	w.sees("shop-web", "/etc/motd", "written by the service")
	for _, volume := range []string{"shop-file-motd-txt", "shop-file-motd-txt/shop-g1"} {
		if got := w.incus.VolumeFiles(incustest.DefaultPool, volume)["/file"]; got != "written by the service" {
			t.Errorf("%s has %q", volume, got)
		}
	}
}

// endsAtOnce makes an instance end with status 0 after each start.
func (w *world) endsAtOnce(name string) {
	w.incus.OnLog = func(string) string { return lxcStarted + lxcStopped }
	w.incus.OnStart = func(i incus.Instance) error {
		if i.Name == name {
			w.incus.Meanwhile(1, incustest.To("GET", "/1.0/instances/"+name), func(context.Context) bool { w.incus.Crash(name); return true })
		}
		return nil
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
			w, resources := replay(t, file)
			r, volumes := resources["pair"], []string{"pair-db", "pair-media"}
			for _, i := range w.incus.Instances() {
				if i.Config[app.KeyVersion] == "3" && i.LastUsedAt.Unix() > 0 {
					w.must(w.incus.SetVolumeContent(incustest.DefaultPool, "pair-media", changedData))
				}
			}
			config := r.arguments()
			r.mustNot("refresh", r.refresh())
			r.mustApply(config)
			r.mustBeSettled(config)
			w.has("pair-db", "pair-web")
			for _, volume := range volumes {
				if got, _ := w.incus.VolumeContent(incustest.DefaultPool, volume); got != ownData {
					t.Errorf("volume %s has %q, want %q", volume, got, ownData)
				}
			}
		})
	}
}
