package provider_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// upgradeLinks applies the unchanged configuration of a stack whose links are of an earlier build.
func upgradeLinks(r *testResource) {
	r.t.Helper()
	r.mustPlanNothing("the stack without a refresh", r.arguments())
	r.mustNot("refresh", r.refresh())
	r.expect("network_status", "drifted")

	r.mustApply(r.arguments())
	if summary := at(r.state, "rollout_plan.summary"); !strings.HasSuffix(summary, "no service changes") {
		r.t.Errorf("the upgrade of the links was %q", summary)
	}
	r.mustBeSettled(r.arguments())
}

// hasReplacedOnlyAgentsAndLinks fails unless the agents, the monitors and the links are new, and all other instances are as before.
func (w *world) hasReplacedOnlyAgentsAndLinks(before []incus.Instance) {
	w.t.Helper()
	for _, was := range before {
		is, there := w.incus.Instance(was.Name)
		replaced := is.Config["volatile.uuid"] != was.Config["volatile.uuid"]
		restarted := !is.LastUsedAt.Equal(was.LastUsedAt)
		isOurs := app.IsAgent(was.Config) || was.Config[app.KeyLink] != ""
		asPromised := replaced == isOurs && restarted == isOurs
		if !there || is.Status != was.Status || !asPromised {
			w.t.Errorf("%s was %s, and is %q. Replaced: %t. Restarted: %t", was.Name, was.Status, is.Status, replaced, restarted)
		}
	}
}

func (w *world) volumeHas(node, volume, want string) {
	w.t.Helper()
	if got, _ := w.incus.VolumeContentOn(node, incustest.DefaultPool, volume); got != want {
		w.t.Errorf("volume %s has %q, want %q", volume, got, want)
	}
}

func TestUpgradeOfAHomeServerRestartsNoApplication(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		for _, name := range []string{"album", "cabin", "attic"} {
			resources[name].mustStayAsItIs(name)
		}
		if n := w.incus.Count(changesObjects); n > 0 {
			t.Errorf("refresh and plan have sent %d writes", n)
		}

		before := w.incus.Instances()
		upgradeAgent(resources["offsite"])
		upgradeLinks(resources["house"])
		w.hasReplacedOnlyAgentsAndLinks(before)
		w.rests("cabin-db", "attic")
		w.resolves("house-player", "web", "house-web-0", "house-web-1")
	})
}

func TestWhatAnEarlierReleaseHasStoppedStartsWithItsData(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		for _, name := range []string{"cabin", "attic"} {
			r := resources[name]
			config := with(r.arguments(), "running", true)
			r.mustNot("refresh", r.refresh())
			r.mustApply(config)
			r.mustBeSettled(config)
		}

		w.boots("cabin-db", "attic")
		for _, name := range []string{"cabin-db", "attic"} {
			if data, _ := w.incus.ReadMounted(name, "/cache"); data.Content != ownData {
				t.Errorf("%s has %q, want %q", name, data.Content, ownData)
			}
		}
	})
}

func TestEarlierServiceKeepsItsHomeAddressAndItsLogInAnUpdate(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		house := resources["house"]
		address, mac := at(house.state, "services.player.home_address"), at(house.state, "services.player.mac_address")
		config := with(house.arguments(), "variables", values{"TAG": "1"})
		house.mustNot("refresh", house.refresh())
		house.mustApply(config)
		house.mustBeSettled(config)

		house.expect("services.player.version", "1")
		house.expect("services.player.home_address", address)
		if player, _ := w.incus.Instance("house-player"); player.Devices["eth1"]["hwaddr"] != mac {
			t.Errorf("the new instance has %v, want the MAC address %s", player.Devices["eth1"], mac)
		}

		want := []string{"generation 0", "plays release 1", "generation 1", "plays release 2", "generation 1", "plays release 2"}
		if got := regexp.MustCompile(`(generation|plays release) \d+`).FindAllString(w.printedLog("house-player"), -1); !slices.Equal(got, want) {
			t.Errorf("the log has %q, want %q", got, want)
		}
	})
}

// printedLog returns what `/.launcher logs` prints in an instance.
func (w *world) printedLog(instance string) string {
	w.t.Helper()
	data, _ := w.incus.ReadMounted(instance, launcher.LogFolder)
	folder := w.t.TempDir()
	for name, content := range data.Files() {
		file := filepath.Join(folder, name)
		w.must(os.WriteFile(file, []byte(content), 0o644))
		w.must(os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0))) // so that the names decide the order
	}

	var out strings.Builder
	w.must(logs.Print(&out, folder, nil, nil))
	return out.String()
}

// The recording has one restart. Only with that one do two more make the three that a warning needs.
func TestRestartInAnEarlierLogCountsAsACrash(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		player, _ := w.incus.Instance("house-player")
		data, _ := w.incus.ReadMounted(player.Name, launcher.LogFolder)
		w.clock.now = player.LastUsedAt
		for range 2 {
			w.pass(10 * time.Second)
			data = data.With(map[string]string{fmt.Sprint("/", w.clock.Now().Unix(), launcher.RunSuffix(1, "2")): "panic"})
		}
		w.incus.WriteMounted(player.Name, launcher.LogFolder, data)

		house := resources["house"]
		house.mustNot("refresh", house.refresh())
		warns(t, house.plan(house.arguments()).diagnostics, "Keeps crashing", "house-player was restarted at least 3 times")
	})
}

func TestFolderInAnEarlierBackupIsRestored(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		const folder = "/var/tmp/photos"
		album := resources["album"]
		config := backedUp(album.arguments(), "restore", "latest", "folders", []any{folder})
		album.mustNot("destroy", album.destroy())
		w.incus.RemoveVolume(incustest.DefaultPool, "album-db")
		upgradeAgent(resources["offsite"])

		warns(t, album.apply(config), "Folder was restored", folder+"/thumbs/**", "CACHEDIR.TAG")
		w.volumeHas("", "album-db", backedUpData)
		if got := w.replayed.agents.Folder(folder); !maps.Equal(got, map[string]string{"/rows": backedUpData}) {
			t.Errorf("the folder has %q", got)
		}
	})
}

func TestUpgradeOfAWatchedHomeReplacesOnlyTheMonitor(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithMonitors, "watched.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		gate, films := resources["gate"], resources["films"]
		w.endsAtOnce("gate-job")
		gate.mustStayAsItIs("gate")
		films.mustStayAsItIs("films")
		if n := w.incus.Count(changesObjects); n > 0 {
			t.Errorf("refresh and plan have sent %d writes", n)
		}

		before := w.incus.Instances()
		upgradeAgent(resources["home"])
		w.hasReplacedOnlyAgentsAndLinks(before)

		t.Log("an update keeps the hub, the adopted data and the stopped service, and continues the histories")
		w.remembers("films", "web", "2")
		config := with(films.arguments(), "variables", values{"TAG": "3"})
		films.mustApply(config)
		films.mustBeSettled(config)
		films.expect("services.web.version", "3")
		w.remembers("films", "web", "3")
		w.reaches("gate-proxy", "films-web", "films", true)
		w.reaches("gate-proxy", "films-worker", "worker", false)
		w.rests("films-worker")
		if data, _ := w.incus.ReadMounted("films-web", "/config"); data.Content != ownData {
			t.Errorf("the adopted folder has %q, want %q", data.Content, ownData)
		}
		films.mustApply(with(config, "overrides", nil))
		w.boots("films-worker")

		t.Log("a share gets a new password")
		config = with(with(gate.arguments(), "secrets_wo", values{"PASSWORD": "another-secret"}), "secrets_wo_version", 2)
		gate.mustApply(config)
		gate.mustBeSettled(config)
		if lxc := w.configOf("gate-files")["raw.lxc"]; strings.Count(lxc, "#share\t") != 2 || !strings.Contains(lxc, "password=another-secret") {
			t.Errorf("raw.lxc is %q", lxc)
		}
	})
}

// remembers fails unless a service has this version in the history of its stack's volume db, and in that of the data outside the volumes.
func (w *world) remembers(stack, service, version string) {
	w.t.Helper()
	client := w.incus.Client(w.t)
	volume, _, err := client.GetStoragePoolVolume(w.t.Context(), incustest.DefaultPool, stack+"-db")
	w.must(err)
	note, _, err := client.UseProject(lease.DefaultProject).GetProfile(w.t.Context(), lease.NameOf("history", "default", "stack", stack))
	w.must(err)

	for _, tags := range []map[string]string{volume.Config, note.Config} {
		if build, _ := plan.ParseHistory(tags).OwnBuild(service); build.Version != version {
			w.t.Errorf("the history is %s, want version %s of %s", tags[app.KeyHistory], version, service)
		}
	}
}
