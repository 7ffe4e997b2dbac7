package provider_test

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func deployedBy(release string) string {
	return filepath.Join("testdata", "releases", release, "deployed.json")
}

func (r *testResource) mustPlanNothing(name string, config values) {
	r.t.Helper()
	c := r.plan(config)
	r.mustNot("plan "+name, c.diagnostics)
	if differences, _ := r.state.Diff(c.planned); len(differences) > 0 {
		r.t.Errorf("after an upgrade of the provider, %s would change: %v\n%s", name, differences, storedAdvice)
	}
}

func TestEarlierReleasesPlanNoChange(t *testing.T) {
	t.Parallel()
	for _, release := range recording.Releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			w, resources := replay(t, deployedBy(release))
			for name, r := range resources {
				config := r.arguments()
				r.mustPlanNothing(name+" without a refresh", config)
				before := at(r.state, "instances")
				r.mustNot("refresh "+name, r.refresh())
				if after := at(r.state, "instances"); name != "vrrp" && after != before {
					t.Errorf("the refresh has changed the instances of %s from %s to %s", name, before, after)
				}
				r.mustPlanNothing(name, config)
			}
			if n := w.incus.Count(incustest.Request.Mutating); n > 0 {
				t.Errorf("refresh and plan have sent %d writes", n)
			}
			for name, r := range resources {
				r.mustNot("destroy "+name, r.destroy())
			}
			w.has()
		})
	}
}

func TestEarlierReleasesCanBeImported(t *testing.T) {
	t.Parallel()
	for _, release := range recording.Releases {
		w, resources := replay(t, deployedBy(release))
		for name, imported := range map[string]*testResource{"shop": w.app(), "proxy": w.app(), "notes": w.app()} {
			imported.mustNot("import "+name, imported.importBy(name, nil))
			imported.mustPlanNothing(name, resources[name].arguments())
		}
		nas := w.machine()
		nas.mustNot("import nas", nas.importBy("nas", nil))
		nas.plan(resources["nas"].arguments()).expect(t, "generation", "0") // its private file is not stored, so the plan adds it
	}
}

func TestValuesOfFormat0GetTheirPresentMeaning(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, deployedBy("f085d6d"))
	resources["notes"].expect("class", "exclusive")
	resources["notes"].expect("rollout_plan.strategy", "create")
	for was, is := range map[string]string{"hot": "in-place", "in-place": "recreate", "blue-green": "blue-green"} {
		state := `{"name": "nas", "class": "1 stateless", "rollout_plan": {"change": "minor", "strategy": "` + was + `", "steps": []}}`
		w.upgraded(recording.Resource{Type: machineType, Attributes: []byte(state)}).expect("rollout_plan.strategy", is)
	}
	state := `{"name": "nas", "class": "stateless", "rollout_plan": {"change": "same", "strategy": "in-place"}}`
	w.upgraded(recording.Resource{Type: machineType, Attributes: []byte(state)}).expect("rollout_plan.strategy", "in-place")
}

func TestOnlyAnApplyOfTheAppRewritesFormat0(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, deployedBy("f085d6d"))
	for _, name := range []string{"shop", "proxy", "site", "vrrp", "prometheus", "nas"} {
		r := resources[name]
		r.mustNot("refresh", r.refresh())
		before := w.incus.Instances()
		config := r.arguments()
		config["on_failure"] = "keep"
		r.mustApply(config)
		r.mustBeSettled(config)
		for _, was := range before {
			is, _ := w.incus.Instance(was.Name)
			if was.Config[app.KeyApp] != name {
				if app.IsFormat0(is.Config) != app.IsFormat0(was.Config) {
					t.Errorf("the apply of %s has converted %s without its lock", name, was.Name)
				}
				continue
			}
			if app.IsFormat0(is.Config) || is.Config[app.KeyFormat] != app.FormatTag || strings.HasPrefix(is.Config[app.KeySpec], app.Format0Hash) {
				t.Errorf("%s is not in the present format: %v", is.Name, is.Config)
			}
			if !is.LastUsedAt.Equal(was.LastUsedAt) {
				t.Errorf("%s was restarted", is.Name)
			}
		}
	}
}

func TestChangedConfigurationReplacesAnInstanceOfFormat0(t *testing.T) {
	t.Parallel()
	_, resources := replay(t, deployedBy("f085d6d"))
	for _, change := range []values{{"environment": values{"A": "b"}}, {"stop_signal": "SIGTERM"}, {"image": "web/1.1.0"}} {
		config := resources["nginx"].arguments()
		maps.Copy(config, change)
		resources["nginx"].plan(config).expect(t, "instances.0.instance", "nginx-g1")
	}
}

func TestImportOfFormat0IsStillPending(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	client := w.incus.Client(t)
	w.await(client.CreateInstance(t.Context(), incus.InstancesPost{Name: "old", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}}))
	r := w.upgraded(recording.Resource{
		Type: machineType, Attributes: []byte(`{"name": "old", "id": "default/old", "image": "web/1.0.0"}`),
		Private: map[string]json.RawMessage{"found": []byte(`{"unclaimed": true, "images": ["web/1.0.0"]}`)},
	})
	r.mustNot("refresh", r.refresh())
	r.expect("status", "stopped")
	r.mustNot("destroy", r.destroy())
	w.has()
}

// TestAppliesThatEarlierReleasesLeftUnfinished continues, undoes and destroys each update that was killed while its old instance was suspended.
func TestAppliesThatEarlierReleasesLeftUnfinished(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/releases/*/killed-*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no recordings: %v", err)
	}
	for n, file := range files {
		for m, then := range []string{"notes/1.0.0", "notes/1.1.0", "destroy"} {
			if m != n%3 && !sample.Thorough() {
				continue
			}
			t.Run(strings.TrimPrefix(file, "testdata/releases/")+"/"+then, func(t *testing.T) {
				t.Parallel()
				w, resources := replay(t, file)
				r, volume := resources["notes"], w.incus.Volumes()[0]
				want := ownData
				for _, i := range w.incus.Instances() {
					if i.Config[app.KeyGeneration] != "1" || !i.Running() {
						continue
					}
					w.must(w.incus.SetVolumeContent(incustest.DefaultPool, volume.Name, changedData))
					reused := then == "notes/1.1.0" && i.Config[app.KeyVersion] == "1.1.0"
					if reused || i.Config[app.KeyPhase] == string(app.Active) {
						want = changedData
					}
				}
				r.mustNot("refresh", r.refresh())
				if then == "destroy" {
					w.tagVolume(volume.Name, app.KeyRetain, "true")
					r.mustNot("destroy", r.destroy())
					w.has()
				} else {
					config := r.arguments()
					config["image"], config["health"] = then, values{"exec": values{"command": []any{"healthy"}}}
					r.mustApply(config)
					r.mustBeSettled(config)
					w.has(w.incus.Names()[0])
				}
				if got, _ := w.incus.VolumeContent(incustest.DefaultPool, volume.Name); got != want {
					t.Errorf("the volume has %q, want %q", got, want)
				}
				snapshots, err := w.incus.Client(t).GetStoragePoolVolumeSnapshots(t.Context(), incustest.DefaultPool, volume.Name)
				ofFormat0 := func(s incus.StorageVolumeSnapshot) bool { // the rollback keeps what an interrupted or failed candidate has written
					return !regexp.MustCompile(`^(notes-g|notes-failed-|interrupted-)`).MatchString(s.Name)
				}
				if err != nil || slices.ContainsFunc(snapshots, ofFormat0) {
					t.Errorf("a snapshot of format 0 is left: %v, %v", snapshots, err)
				}
			})
		}
	}
}

func (w *world) tagVolume(name, key, value string) {
	w.t.Helper()
	client := w.incus.Client(w.t)
	volume, etag, err := client.GetStoragePoolVolume(w.t.Context(), incustest.DefaultPool, name)
	w.must(err)
	put := volume.Put()
	put.Config[key] = value
	w.must(client.UpdateStoragePoolVolume(w.t.Context(), incustest.DefaultPool, name, put, etag))
}

// f085d6d saved no state for a creation that was killed, and gave the instance a name with a generation.
func TestCreationThatFormat0LeftUnfinishedIsContinued(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, deployedBy("f085d6d"))
	w.must(w.incus.Edit("notes-g0", func(i *incus.Instance) { i.Config[app.KeyCreating] = "true" }))
	config := resources["notes"].arguments()
	config["health"] = values{"exec": values{"command": []any{"healthy"}}}
	r := w.app()
	r.mustApply(config)
	r.mustBeSettled(config)
	r.expect("instances.0.instance", "notes")
	r.expect("instances.0.generation", "0")
}

func TestVolumeOfFormat0IsUsedAndRestoredByANewApp(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, deployedBy("f085d6d"))
	config := resources["notes"].arguments()
	resources["notes"].mustNot("destroy", resources["notes"].destroy())
	config["health"] = values{"exec": values{"command": []any{"healthy"}}}
	r := w.app()
	r.mustApply(config)
	w.incus.OnStart = func(i incus.Instance) error {
		if strings.Contains(i.Config[app.KeyVersion], "bad") {
			return w.incus.SetVolumeContent(incustest.DefaultPool, "notes-0-data", changedData)
		}
		return nil
	}
	config["image"] = "web/2.0.0-bad"
	says(t, r.apply(config), "Rolled back", badVersion)
	if got, _ := w.incus.VolumeContent(incustest.DefaultPool, "notes-0-data"); got != ownData {
		t.Errorf("the volume has %q", got)
	}
}

func TestEditedTagsOfFormat0AreExplained(t *testing.T) {
	t.Parallel()
	w, resources := replay(t, deployedBy("f085d6d"))
	for name, key := range map[string]string{"nginx": app.KeyType, "site": app.KeyApp, "notes": app.KeySpec, "agent": app.KeyGeneration} {
		r := resources[name]
		r.mustNot("refresh", r.refresh())
		w.setTag(name+"-g0", key, "edited")
		diagnostics := r.refresh()
		warnsOf(t, diagnostics, "Invalid tag", key, `"edited"`)
		_, right, _ := strings.Cut(texts(diagnostics), key+"=")
		w.setTag(name+"-g0", key, strings.Fields(right + " none")[0])
		r.mustBeSettled(r.arguments())
	}
}
