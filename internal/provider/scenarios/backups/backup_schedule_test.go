package backups_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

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
			_, o := BackedUpShop(t, backuptest.NewRepository())
			o.Change("schedule", schedule)
			o.PassUntil(8, 0)
			o.ServeFor(5 * time.Minute)
			for day := range 2 {
				o.HasBackups(day)
				o.PassUntil(8, 0)
				o.ServeFor(5 * time.Minute)
				o.Change("secrets_wo_version", day+2)
				o.ServeFor(5 * time.Minute) // neither a restart nor a new agent repeats it
			}
			o.HasBackups(2)
		})
	}
}

func TestBackupFollowsTheDiskThatIsMountedNow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const usb = "/mnt/usb"
		s, o := BackedUpShop(t, backuptest.NewRepository())
		o.Incus.RemoveHostPaths("/mnt/my disk")
		Says(t, o.Apply(With(o.Config, "repository", "/mnt/my disk")), "Change refused", "mkdir -p '/mnt/my disk'")
		o.Change("repository", usb)
		o.ServeFor(time.Minute)
		o.Agents.Add(usb, backuptest.NewRepository()) // the empty mount point
		o.Change("ping_url", "https://ping.example.net/a")
		o.PassUntil(3, 29)
		o.ServeFor(5 * time.Minute)
		Mentions(t, s.Refresh(), "Backup failed", "Mount its disk")
		if pings := o.Agents.Pings(); !slices.Equal(pings, []string{"POST https://ping.example.net/a/fail"}) {
			t.Errorf("the monitor has got %q", pings)
		}
		o.Agents.Add(usb, o.Repository)
		o.ServeFor(5 * time.Minute)
		o.HasBackups(1)
		if agent, _ := o.Incus.Instance(TheAgent); Mounts(agent, usb) {
			t.Error("the idle agent keeps the disk busy")
		}
	})
}

func TestLowerKeepMakesRoomInAFullRepository(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := BackedUpShop(t, backuptest.NewRepository())
		o.Repository.Limit(4)
		for _, letter := range []string{"a", "b", "c", "d"} {
			s.Upload("photo", letter)
			s.Must(o.Night())
		}
		s.Upload("photo", "e")
		failsWith(t, o.Night(), "the repository is full")
		o.HasPhotos("abcd", "abc", "ab", "a")
		o.Keep(Values{"last": 1})
		s.Must(o.Night())
		if got := o.Photos(); got[0] != "abcde" || len(got) > 2 {
			t.Errorf("the backups have %q", got)
		}
	})
}

func TestFailedCheckIsReportedUntilOnePasses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := BackedUpShop(t, backuptest.NewRepository())
		o.Config = With(With(o.Config, "ping_url", "https://ping.example.net/a"), "upload_limit", "2MiB")
		o.Change("check", Values{"every": "2d", "read": "50%"})
		for range 4 {
			s.Must(o.Night())
		}
		o.Repository.Damage("photo")
		s.Must(o.Night())
		o.Keep(Values{"last": 1})
		s.Must(o.BackUpNow())
		Mentions(t, o.Refresh(), "Backup check failed", "repository contains errors", "#repair-the-repository")
		o.HasBackups(6)
		o.Repository.Damage("")
		s.Must(o.Night())
		if said := Texts(o.Refresh()); said != "" {
			t.Errorf("the plan still warns:\n%s", said)
		}
		s.Must(o.Night()) // the first run after a passed check
		var parts, pings []string
		for _, call := range o.Repository.Calls("check") {
			parts = append(parts, strings.TrimSuffix(strings.TrimPrefix(call, "check --quiet --read-data-subset "), " --limit-upload 2048"))
		}
		for _, ping := range o.Agents.Pings() {
			pings = append(pings, strings.Fields(ping)[0])
		}
		const want = "[1/2 --no-lock 2/2 --no-lock 1/2 --no-lock 1/2 1/2 --no-lock] [GET GET GET GET GET POST POST POST GET]"
		if got := fmt.Sprint(parts, pings); got != want {
			t.Errorf("the checks and the pings are %s, want %s", got, want)
		}
	})
}

func TestARepositoryIsCheckedEachWeekByDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.Must(w.Backup.Night())
		w.Backup.Repository.Damage("photo")
		for range 6 {
			w.Must(w.Backup.Night())
		}
		w.Hears()
		w.Must(w.Backup.Night())
		w.Hears("the repository of backup offsite has failed its check")

		w.Backup.Repository.Damage("")
		w.Must(w.Backup.Night())
		w.Hears("RESOLVED")
	})
}

func TestTwoDestinationsFailIndependently(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o, second := h.RunningOffsite(backuptest.NewRepository()), backuptest.NewRepository()
		config := BackedUp(h.config, "also_to", []any{"default/usb"})
		Mentions(t, h.Apply(config), `no homelabops_backup named "usb"`)
		o.Agents.Add("/mnt/usb", second)
		h.Backup().MustApply(With(With(o.Config, "name", "usb"), "repository", "/mnt/usb"))
		h.MustApply(config)
		h.MustBeSettled(config)

		o.Agents.Add("/mnt/usb", backuptest.NewRepository())
		failsWith(t, o.Agents.RunNow(t.Context(), "backup-usb"), "Mount its disk")
		h.backsUp(o, "first")
		Mentions(t, h.Refresh(), "Further backup failed", `to "usb"`)

		o.Agents.Add("/mnt/usb", second)
		o.Agents.Add(fmt.Sprint(o.Config["repository"]), backuptest.NewRepository())
		failsWith(t, o.Night(), "does not exist")
		h.Must(o.Agents.RunNow(t.Context(), "backup-usb"))
		if len(second.Snapshots()) != 1 || len(o.Repository.Snapshots()) != 1 {
			t.Errorf("the repositories have %v and %v", o.Repository.Snapshots(), second.Snapshots())
		}
	})
}

func TestBackupSurvivesALostRequestToFreeze(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := BackedUpShop(t, backuptest.NewRepository())
		s.Incus.LoseNth(1, func(r incustest.Request) bool { return strings.Contains(string(r.Body), `"freeze"`) })
		s.Must(o.Night())
		o.HasBackups(1)
	})
}
