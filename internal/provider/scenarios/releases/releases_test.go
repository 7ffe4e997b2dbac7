package releases_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/haproxy"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func deployedBy(release string) string {
	return filepath.Join("testdata", "releases", release, "deployed.json")
}

// readingCommand matches the commands with which a refresh checks a cluster: the version of Patroni, the status of Galera, and the script
// that connects to a port.
var readingCommand = regexp.MustCompile(`"command":\["(patroni","--version"|[/a-z-]+/galera/member","status"|sh","-c","export LC_ALL=C\\nhas\(\))`)

// updatesOfAnUpgrade has the strategy for each App of the latest release that an upgrade updates: etcd and Patroni close their control ports, Galera gets
// a safer recovery, Prometheus can no longer be stopped by anyone, and the hash of a floating address now covers all of its files.
var updatesOfAnUpgrade = map[string]string{"dcs": "in-place", "db": "in-place", "galera": "quorum", "prometheus": "recreate", "vrrp": "blue-green"}

func TestEarlierReleasesOpen(t *testing.T) {
	t.Parallel()
	for _, release := range recording.Releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			w, resources := Replay(t, deployedBy(release))
			for name, r := range resources {
				config := r.Arguments()
				strategy, gains := updatesOfAnUpgrade[name]
				r.GainsAnUpdate = gains
				r.MustPlanNothing(name+" without a refresh", config)
				before := At(r.State, "instances")
				r.MustNot("refresh "+name, r.Refresh())
				if after := At(r.State, "instances"); release != "f085d6d" && !gains && after != before {
					t.Errorf("the refresh has changed the instances of %s from %s to %s", name, before, after)
				}
				r.MustPlanNothing(name, config)
				if gains && release == recording.Latest {
					r.Plan(config).Expect(t, "rollout_plan.strategy", strategy)
				}
			}
			isWrite := func(r incustest.Request) bool { return r.Mutating() && !readingCommand.Match(r.Body) }
			if n := w.Incus.Count(isWrite); n > 0 {
				t.Errorf("refresh and plan have sent %d writes", n)
			}
			for name, r := range resources {
				// TestLabUpgradeFromEarlierReleases has the updates that need the real software.
				needsSoftware := name == "galera" || name == "vrrp" || (release == "f085d6d" && (name == "dcs" || name == "db"))
				if !needsSoftware {
					r.MustKeepItsData(name, r.Arguments())
				}
			}
			for name, r := range resources {
				r.MustNot("destroy "+name, r.Destroy())
			}
			w.Has()
		})
	}
}

func TestEarlierReleasesCanBeImported(t *testing.T) {
	t.Parallel()
	for _, release := range recording.Releases {
		w, resources := Replay(t, deployedBy(release))
		for name, imported := range map[string]*TestResource{"shop": w.App(), "proxy": w.App(), "notes": w.App()} {
			imported.MustNot("import "+name, imported.ImportBy(name, nil))
			imported.MustPlanNothing(name, resources[name].Arguments())
		}
		nas := w.Machine()
		nas.MustNot("import nas", nas.ImportBy("nas", nil))
		nas.Plan(resources["nas"].Arguments()).Expect(t, "generation", "0") // its private file is not stored, so the plan adds it
	}
}

func TestValuesOfFormat0GetTheirPresentMeaning(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	resources["notes"].Expect("class", "exclusive")
	resources["notes"].Expect("rollout_plan.strategy", "create")
	for was, is := range map[string]string{"hot": "in-place", "in-place": "recreate", "blue-green": "blue-green"} {
		state := `{"name": "nas", "class": "1 stateless", "rollout_plan": {"change": "minor", "strategy": "` + was + `", "steps": []}}`
		w.Upgraded(recording.Resource{Type: MachineType, Attributes: []byte(state)}).Expect("rollout_plan.strategy", is)
	}
	state := `{"name": "nas", "class": "stateless", "rollout_plan": {"change": "same", "strategy": "in-place"}}`
	w.Upgraded(recording.Resource{Type: MachineType, Attributes: []byte(state)}).Expect("rollout_plan.strategy", "in-place")
}

func TestOnlyAnApplyOfTheAppRewritesFormat0(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	for _, name := range []string{"shop", "notes", "nas"} {
		r := resources[name]
		r.MustNot("refresh", r.Refresh())
		before := w.Incus.Instances()
		config := r.Arguments()
		config["on_failure"] = "keep"
		r.MustApply(config)
		r.MustBeSettled(config)
		for _, was := range before {
			is, _ := w.Incus.Instance(was.Name)
			if was.Config[app.KeyApp] != name {
				if app.IsFormat0(is.Config) != app.IsFormat0(was.Config) {
					t.Errorf("the apply of %s has converted %s without its lock", name, was.Name)
				}
				continue
			}
			if app.IsFormat0(is.Config) || is.Config[app.KeyFormat] != app.FormatTag {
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
	_, resources := Replay(t, deployedBy("f085d6d"))
	for _, change := range []Values{{"environment": Values{"A": "b"}}, {"stop_signal": "SIGTERM"}, {"image": "web/1.1.0"}} {
		config := resources["nginx"].Arguments()
		maps.Copy(config, change)
		resources["nginx"].Plan(config).Expect(t, "instances.0.instance", "nginx-g1")
	}
}

func TestImportOfFormat0IsStillPending(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	client := w.Incus.Client(t)
	w.Await(client.CreateInstance(t.Context(), incus.InstancesPost{Name: "old", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}}))
	r := w.Upgraded(recording.Resource{
		Type: MachineType, Attributes: []byte(`{"name": "old", "id": "default/old", "image": "web/1.0.0"}`),
		Private: map[string]json.RawMessage{"found": []byte(`{"unclaimed": true, "images": ["web/1.0.0"]}`)},
	})
	r.MustNot("refresh", r.Refresh())
	r.Expect("status", "stopped")
	r.MustNot("destroy", r.Destroy())
	w.Has()
}

// TestAppliesThatEarlierReleasesLeftUnfinished continues, undoes and destroys each update that was killed while its old instance was suspended.
func TestAppliesThatEarlierReleasesLeftUnfinished(t *testing.T) {
	t.Parallel()
	for n, file := range killedUpdates(t, recording.Releases[1:]...) {
		for m, then := range []string{"notes/1.0.0", "notes/1.1.0", "destroy"} {
			if m != n%3 && !sample.Thorough() {
				continue
			}
			t.Run(strings.TrimPrefix(file, "testdata/releases/")+"/"+then, func(t *testing.T) {
				t.Parallel()
				w, resources := Replay(t, file)
				r, volume := resources["notes"], w.Incus.Volumes()[0]
				want := OwnData
				for _, i := range w.Incus.Instances() {
					if i.Config[app.KeyGeneration] != "1" || !i.Running() {
						continue
					}
					w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, volume.Name, ChangedData))
					reused := then == "notes/1.1.0" && i.Config[app.KeyVersion] == "1.1.0"
					if reused || i.Config[app.KeyPhase] == string(app.Active) {
						want = ChangedData
					}
				}
				r.MustNot("refresh", r.Refresh())
				if then == "destroy" {
					w.TagVolume(volume.Name, app.KeyRetain, "true")
					r.MustNot("destroy", r.Destroy())
					w.Has()
				} else {
					config := r.Arguments()
					config["image"], config["health"] = then, Values{"exec": Values{"command": []any{"healthy"}}}
					if r.Kind == MachineType {
						config = Disposable(With(config, "rollout", Allowed["rollout"])) // the upgrade step for a system container
					}
					r.MustApply(config)
					r.MustBeSettled(config)
					w.Has(w.Incus.Names()[0])
				}
				if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, volume.Name); got != want {
					t.Errorf("the volume has %q, want %q", got, want)
				}
			})
		}
	}
}

// killedUpdates returns the recordings of the updates that were killed under the releases.
func killedUpdates(t *testing.T, releases ...string) (all []string) {
	t.Helper()
	for _, release := range releases {
		files, err := filepath.Glob("testdata/releases/" + release + "/killed-*.json")
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, files...)
	}
	if len(all) == 0 {
		t.Fatal("no recordings")
	}
	return all
}

func TestUpdateThatFormat0LeftUnfinishedIsRefusedAndKeepsItsSnapshot(t *testing.T) {
	t.Parallel()
	for _, file := range killedUpdates(t, "f085d6d") {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			w, resources := Replay(t, file)
			r, volume := resources["notes"], w.Incus.Volumes()[0].Name
			snapshots := func() int {
				all, err := w.Incus.Client(t).GetStoragePoolVolumeSnapshots(t.Context(), incustest.DefaultPool, volume)
				w.Must(err)
				return len(all)
			}
			before := snapshots()

			r.MustNot("refresh", r.Refresh())
			Says(t, r.Plan(r.Arguments()).Diagnostics, "Change refused", "has not finished the update")

			w.TagVolume(volume, app.KeyRetain, "true")
			r.MustNot("destroy", r.Destroy())
			w.Has()
			if after := snapshots(); after < before {
				t.Errorf("the volume had %d snapshots, and has %d", before, after)
			}
		})
	}
}

func TestOverridesThatWereStoredAsPerMemberOpen(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	imported := w.App()
	imported.MustNot("import", imported.ImportBy("shop", nil))
	imported.Expect("overrides.1.environment.ROOM", "attic")
	resources["shop"].Expect("overrides.1.environment.ROOM", "attic")
}

// Terraform upgrades no state that has the present version, so the provider only drops the attributes that it doesn't know.
func TestStateWithRemovedAttributesOpensAndReplacesNothing(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(deployedBy(recording.Latest))
	if err != nil {
		t.Fatal(err)
	}
	swapped := filepath.Join(t.TempDir(), "deployed.json")
	swap := strings.NewReplacer(`"overrides":`, `"per_member":`, `"per_member":`, `"overrides":`)
	if err := os.WriteFile(swapped, []byte(swap.Replace(string(text))), 0o600); err != nil {
		t.Fatal(err)
	}

	w, resources := Replay(t, swapped)
	shop := resources["shop"]
	shop.Expect("overrides", "-")
	config := With(shop.Arguments(), "overrides", Values{"1": Values{"environment": Values{"ROOM": "attic"}}})
	before := w.Incus.Instances()
	shop.MustNot("refresh", shop.Refresh())
	shop.MustApply(config)
	shop.MustBeSettled(config)
	for _, was := range before {
		if is, _ := w.Incus.Instance(was.Name); !is.LastUsedAt.Equal(was.LastUsedAt) {
			t.Errorf("%s was replaced or restarted", was.Name)
		}
	}
}

// The instances have a variable that new ones lack, and the proxy's stored settings have a parameter that no longer exists.
func TestFormerNamesOnInstancesOfFormat0AreHarmless(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	shop := resources["shop"]
	config := With(shop.Arguments(), "image", "notes/1.1.0")
	shop.MustNot("refresh", shop.Refresh())
	if said := Texts(shop.Plan(config).Diagnostics); strings.Contains(said, "Manual changes") {
		t.Errorf("the plan says:\n%s", said)
	}

	if _, err := renderer.ParseBinding(haproxy.Renderer{}.Type(), w.ConfigOf("proxy-g0")[app.KeyBinding]); err != nil {
		t.Errorf("an update of the backend can't reload the proxy: %v", err)
	}
}

// f085d6d saved no state for a creation that was killed, and gave the instance a name with a generation.
func TestCreationThatFormat0LeftUnfinishedIsContinued(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	w.Must(w.Incus.Edit("notes-g0", func(i *incus.Instance) { i.Config[app.KeyCreating] = "true" }))
	config := resources["notes"].Arguments()
	config["health"] = Values{"exec": Values{"command": []any{"healthy"}}}
	r := w.App()
	r.MustApply(config)
	r.MustBeSettled(config)
	r.Expect("instances.0.instance", "notes")
	r.Expect("instances.0.generation", "0")
}

func TestVolumeOfFormat0IsUsedAndRestoredByANewApp(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	config := resources["notes"].Arguments()
	resources["notes"].MustNot("destroy", resources["notes"].Destroy())
	config["health"] = Values{"exec": Values{"command": []any{"healthy"}}}
	r := w.App()
	r.MustApply(config)
	w.Incus.OnStart = func(i incus.Instance) error {
		if strings.Contains(i.Config[app.KeyVersion], "bad") {
			return w.Incus.SetVolumeContent(incustest.DefaultPool, "notes-0-data", ChangedData)
		}
		return nil
	}
	config["image"] = "web/2.0.0-bad"
	Says(t, r.Apply(config), "Rolled back", BadVersion)
	if got, _ := w.Incus.VolumeContent(incustest.DefaultPool, "notes-0-data"); got != OwnData {
		t.Errorf("the volume has %q", got)
	}
}

func TestEditedTagsOfFormat0AreExplained(t *testing.T) {
	t.Parallel()
	w, resources := Replay(t, deployedBy("f085d6d"))
	for key, name := range map[string]string{app.KeyType: "shop", app.KeyApp: "notes", app.KeySpec: "notes", app.KeyGeneration: "shop"} {
		r := resources[name]
		r.MustNot("refresh", r.Refresh())
		instance := At(r.State, "instances.0.instance")
		w.SetTag(instance, key, "edited")
		diagnostics := r.Refresh()
		WarnsOf(t, diagnostics, "Invalid tag", key, `"edited"`)
		_, right, _ := strings.Cut(Texts(diagnostics), key+"=")
		w.SetTag(instance, key, strings.Fields(right + " none")[0])
		r.MustBeSettled(r.Arguments())
	}
}
