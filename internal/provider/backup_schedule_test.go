package provider_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// serveFor runs the agent's schedule for a while, as from a new start.
func (o *offsite) serveFor(d time.Duration) {
	o.t.Helper()
	o.must(o.agents.Serve(o.t.Context(), theAgent, d))
}

func (o *offsite) hasBackups(want int) {
	o.t.Helper()
	if got := len(o.repository.Snapshots()); got != want {
		o.t.Errorf("the repository has %d backups, want %d", got, want)
	}
}

func (o *offsite) change(argument string, value any) {
	o.t.Helper()
	o.config = with(o.config, argument, value)
	o.mustApply(o.config)
}

func failsWith(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Fatalf("got %v, want an error with %q", err, part)
	}
}

func TestServerThatSleepsAtNightIsBackedUpInTheMorning(t *testing.T) {
	t.Parallel()
	for _, schedule := range []string{"30 3 * * *", "@every 20h"} {
		synctest.Test(t, func(t *testing.T) {
			_, o := backedUpShop(t, backuptest.NewRepository())
			o.change("schedule", schedule)
			o.passUntil(8, 0)
			o.serveFor(5 * time.Minute)
			for day := range 2 {
				o.hasBackups(day)
				o.passUntil(8, 0)
				o.serveFor(5 * time.Minute)
				o.change("secrets_wo_version", day+2)
				o.serveFor(5 * time.Minute) // neither a restart nor a new agent repeats it
			}
			o.hasBackups(2)
		})
	}
}

func TestBackupFollowsTheDiskThatIsMountedNow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const usb = "/mnt/usb"
		s, o := backedUpShop(t, backuptest.NewRepository())
		o.incus.RemoveHostPaths("/mnt/my disk")
		says(t, o.apply(with(o.config, "repository", "/mnt/my disk")), "Change refused", "mkdir -p '/mnt/my disk'")
		o.change("repository", usb)
		o.serveFor(time.Minute)
		o.agents.Add(usb, backuptest.NewRepository()) // the empty mount point
		o.change("ping_url", "https://ping.example.net/a")
		o.passUntil(3, 29)
		o.serveFor(5 * time.Minute)
		mentions(t, s.refresh(), "Backup failed", "Mount its disk")
		if pings := o.agents.Pings(); !slices.Equal(pings, []string{"POST https://ping.example.net/a/fail"}) {
			t.Errorf("the monitor has got %q", pings)
		}
		o.agents.Add(usb, o.repository)
		o.serveFor(5 * time.Minute)
		o.hasBackups(1)
		if agent, _ := o.incus.Instance(theAgent); mounts(agent, usb) {
			t.Error("the idle agent keeps the disk busy")
		}
	})
}

func TestLowerKeepMakesRoomInAFullRepository(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := backedUpShop(t, backuptest.NewRepository())
		o.repository.Limit(4)
		for _, letter := range []string{"a", "b", "c", "d"} {
			s.upload("photo", letter)
			s.must(o.night())
		}
		s.upload("photo", "e")
		failsWith(t, o.night(), "the repository is full")
		o.hasPhotos("abcd", "abc", "ab", "a")
		o.keep(values{"last": 1})
		s.must(o.night())
		if got := o.photos(); got[0] != "abcde" || len(got) > 2 {
			t.Errorf("the backups have %q", got)
		}
	})
}

func TestFailedCheckIsReportedUntilOnePasses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := backedUpShop(t, backuptest.NewRepository())
		o.config = with(with(o.config, "ping_url", "https://ping.example.net/a"), "upload_limit", "2MiB")
		o.change("check", values{"every": "2d", "read": "50%"})
		for range 4 {
			s.must(o.night())
		}
		o.repository.Damage("photo")
		o.keep(values{"last": 1})
		s.must(o.night())
		s.must(o.backUpNow())
		mentions(t, o.refresh(), "Backup check failed", "repository contains errors", "#repair-the-repository")
		o.hasBackups(6)
		o.repository.Damage("")
		s.must(o.night())
		if said := texts(o.refresh()); said != "" {
			t.Errorf("the plan still warns:\n%s", said)
		}
		var parts, pings []string
		for _, call := range o.repository.Calls("check") {
			parts = append(parts, strings.TrimPrefix(call, "check --quiet --read-data-subset "))
		}
		for _, ping := range o.agents.Pings() {
			pings = append(pings, strings.Fields(ping)[0])
		}
		const want = "[1/2 --limit-upload 2048 2/2 --limit-upload 2048 1/2 --limit-upload 2048 1/2 --limit-upload 2048] [GET GET GET GET POST POST GET]"
		if got := fmt.Sprint(parts, pings); got != want {
			t.Errorf("the checks and the pings are %s, want %s", got, want)
		}
	})
}

func TestTwoDestinationsFailIndependently(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o, second := h.runningOffsite(backuptest.NewRepository()), backuptest.NewRepository()
		config := backedUp(h.config, "also_to", []any{"default/usb"})
		mentions(t, h.apply(config), `no homelabops_backup named "usb"`)
		o.agents.Add("/mnt/usb", second)
		h.backup().mustApply(with(with(o.config, "name", "usb"), "repository", "/mnt/usb"))
		h.mustApply(config)
		h.mustBeSettled(config)

		o.agents.Add("/mnt/usb", backuptest.NewRepository())
		failsWith(t, o.agents.RunNow(t.Context(), "backup-usb"), "Mount its disk")
		h.backsUp(o, "first")
		mentions(t, h.refresh(), "Further backup failed", `to "usb"`)

		o.agents.Add("/mnt/usb", second)
		o.agents.Add(fmt.Sprint(o.config["repository"]), backuptest.NewRepository())
		failsWith(t, o.night(), "does not exist")
		h.must(o.agents.RunNow(t.Context(), "backup-usb"))
		if len(second.Snapshots()) != 1 || len(o.repository.Snapshots()) != 1 {
			t.Errorf("the repositories have %v and %v", o.repository.Snapshots(), second.Snapshots())
		}
	})
}

func TestBackupSurvivesALostRequestToFreeze(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := backedUpShop(t, backuptest.NewRepository())
		s.incus.LoseNth(1, func(r incustest.Request) bool { return strings.Contains(string(r.Body), `"freeze"`) })
		s.must(o.night())
		o.hasBackups(1)
	})
}
