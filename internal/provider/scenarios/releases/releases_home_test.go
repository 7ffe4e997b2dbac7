package releases_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// upgradeLinks applies the unchanged configuration of a stack whose links are of an earlier build.
func upgradeLinks(r *TestResource) {
	r.T.Helper()
	r.MustPlanNothing("the stack without a refresh", r.Arguments())
	r.MustNot("refresh", r.Refresh())
	r.Expect("network_status", "drifted")

	r.MustApply(r.Arguments())
	if summary := At(r.State, "rollout_plan.summary"); !strings.HasSuffix(summary, "no service changes") {
		r.T.Errorf("the upgrade of the links was %q", summary)
	}
	r.MustBeSettled(r.Arguments())
}

func TestUpgradeOfAHomeServerRestartsNoApplication(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		for _, name := range []string{"album", "cabin", "attic"} {
			resources[name].MustStayAsItIs(name)
		}

		before := w.Incus.Instances()
		upgradeAgent(resources["offsite"])
		upgradeLinks(resources["house"])
		w.HasReplacedOnlyAgentsAndLinks(before)
		w.Rests("cabin-db", "attic")
		w.Resolves("house-player", "web", "house-web-0", "house-web-1")

		// An update in place gives the service of an earlier release its host name.
		album := resources["album"]
		album.MustApply(With(album.Arguments(), "backup", nil))
		applied := At(album.State, "services")
		album.MustNot("refresh", album.Refresh())
		album.Expect("services", applied)
	})
}

func TestWhatAnEarlierReleaseHasStoppedStartsWithItsData(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		for _, name := range []string{"cabin", "attic"} {
			r := resources[name]
			config := With(r.Arguments(), "running", true)
			r.MustNot("refresh", r.Refresh())
			r.MustApply(config)
			r.MustBeSettled(config)
		}

		w.Boots("cabin-db", "attic")
		for _, name := range []string{"cabin-db", "attic"} {
			if data, _ := w.Incus.ReadMounted(name, "/cache"); data.Content != OwnData {
				t.Errorf("%s has %q, want %q", name, data.Content, OwnData)
			}
		}
	})
}

func TestEarlierServiceKeepsItsHomeAddressAndItsLogInAnUpdate(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		house := resources["house"]
		address, mac := At(house.State, "services.player.home_address"), At(house.State, "services.player.mac_address")
		config := With(house.Arguments(), "variables", Values{"TAG": "1"})
		house.MustNot("refresh", house.Refresh())
		house.MustApply(config)
		house.MustBeSettled(config)

		house.Expect("services.player.version", "1")
		house.Expect("services.player.home_address", address)
		if player, _ := w.Incus.Instance("house-player"); player.Devices["eth1"]["hwaddr"] != mac {
			t.Errorf("the new instance has %v, want the MAC address %s", player.Devices["eth1"], mac)
		}

		want := []string{"generation 0", "plays release 1", "generation 1", "plays release 2", "generation 1", "plays release 2"}
		if got := regexp.MustCompile(`(generation|plays release) \d+`).FindAllString(w.PrintedLog("house-player"), -1); !slices.Equal(got, want) {
			t.Errorf("the log has %q, want %q", got, want)
		}
	})
}

// The recording has one restart. Only with that one do two more make the three that a warning needs.
func TestRestartInAnEarlierLogCountsAsACrash(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		player, _ := w.Incus.Instance("house-player")
		data, _ := w.Incus.ReadMounted(player.Name, launcher.LogFolder)
		w.Clock.Time = player.LastUsedAt
		for range 2 {
			w.Pass(10 * time.Second)
			data = data.With(map[string]string{fmt.Sprint("/", w.Clock.Now().Unix(), launcher.RunSuffix(1, "2")): "panic"})
		}
		w.Incus.WriteMounted(player.Name, launcher.LogFolder, data)

		house := resources["house"]
		house.MustNot("refresh", house.Refresh())
		Warns(t, house.Plan(house.Arguments()).Diagnostics, "Keeps crashing", "house-player was restarted at least 3 times")
	})
}

func TestFolderInAnEarlierBackupIsRestored(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithLogs, "home.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		const folder = "/var/tmp/photos"
		album := resources["album"]
		config := BackedUp(album.Arguments(), "restore", "latest", "folders", []any{folder})
		album.MustNot("destroy", album.Destroy())
		w.Incus.RemoveVolume(incustest.DefaultPool, "album-db")
		upgradeAgent(resources["offsite"])

		Warns(t, album.Apply(config), "Folder was restored", folder+"/thumbs/**", "CACHEDIR.TAG")
		w.VolumeHas("", "album-db", BackedUpData)
		if got := w.Replayed.Agents.Folder(folder); !maps.Equal(got, map[string]string{"/rows": BackedUpData}) {
			t.Errorf("the folder has %q", got)
		}
	})
}

func TestUpgradeOfAWatchedHomeReplacesOnlyTheMonitor(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithMonitors, "watched.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		gate, films := resources["gate"], resources["films"]
		w.EndsAtOnce("gate-job")
		gate.MustStayAsItIs("gate")
		films.MustStayAsItIs("films")

		before := w.Incus.Instances()
		upgradeAgent(resources["home"])
		w.HasReplacedOnlyAgentsAndLinks(before)

		t.Log("an update keeps the hub, the adopted data and the stopped service, and continues the histories")
		w.Remembers("films", "web", "2")
		config := With(films.Arguments(), "variables", Values{"TAG": "3"})
		films.MustApply(config)
		films.MustBeSettled(config)
		films.Expect("services.web.version", "3")
		w.Remembers("films", "web", "3")
		w.Reaches("gate-proxy", "films-web", "films", true)
		w.Reaches("gate-proxy", "films-worker", "worker", false)
		w.Rests("films-worker")
		if data, _ := w.Incus.ReadMounted("films-web", "/config"); data.Content != OwnData {
			t.Errorf("the adopted folder has %q, want %q", data.Content, OwnData)
		}
		films.MustApply(With(config, "overrides", nil))
		w.Boots("films-worker")

		t.Log("a share gets a new password")
		config = With(With(gate.Arguments(), "secrets_wo", Values{"PASSWORD": "another-secret"}), "secrets_wo_version", 2)
		gate.MustApply(config)
		gate.MustBeSettled(config)
		if lxc := w.ConfigOf("gate-files")["raw.lxc"]; strings.Count(lxc, "#share\t") != 2 || !strings.Contains(lxc, "password=another-secret") {
			t.Errorf("raw.lxc is %q", lxc)
		}
	})
}
