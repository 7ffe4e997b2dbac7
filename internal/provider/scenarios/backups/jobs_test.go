package backups_test

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const withJob = ShopFile + `jobs:
  dump: {image: "registry.example.net/web:${TAG:-1.0.0}", entrypoint: /dump.sh, volumes: [media:/media], triggers: {manual: true}}
`

// setJobState writes the file in which the launcher of the job dump keeps its state.
func setJobState(s *Shop, state launcher.JobState) {
	text, err := json.Marshal(state)
	s.Must(err)
	s.Must(s.Incus.Client(s.T).CreateInstanceFile(s.T.Context(), "shop-dump", launcher.JobFile, incus.File{Content: bytes.NewReader(text), Mode: 0o600}))
}

func isPaused(s *Shop, instance string) bool {
	return launcher.ParsePause(s.ConfigOf(instance)[launcher.PauseKey]).Lasts(s.Clock.Now())
}

func TestJobThatNeverEndsPreventsOnlyUpdates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, offsite := BackedUpShop(t, backuptest.NewRepository())
		s.Write("compose.yaml", withJob)
		s.MustApply(s.Config)
		setJobState(s, launcher.JobState{Began: s.Clock.Now()})
		waits := func(what string, do func()) {
			began := s.Clock.Now()
			if do(); s.Clock.Now().Sub(began) < jobs.MaxWait {
				t.Errorf("%s has not waited for the job", what)
			}
		}

		waits("the update", func() {
			Mentions(t, s.Apply(s.Tag("1.1.0")), "the run of job dump has not ended within 10m", "homelabops restart shop dump")
		})
		s.Holds("1.0.0")
		waits("the backup", func() { s.Must(offsite.BackUpNow("shop")) })
		offsite.HasBackups(1)
		if isPaused(s, "shop-dump") {
			t.Error("the job is still paused")
		}
		waits("the destroy", func() { s.MustNot("destroy", s.Destroy()) })
	})
}

// A run between the restore point and the commit would write what a rollback then discards.
func TestJobIsPausedAsLongAsAKilledUpdateMayBeRolledBack(t *testing.T) {
	t.Parallel()
	last := launcher.JobRun{Began: time.Unix(1, 0).UTC(), Ended: time.Unix(2, 0).UTC(), Status: 7}
	setUp := func(t *testing.T) *Shop {
		s := NewShop(t)
		s.Write("compose.yaml", withJob)
		s.MustApply(s.Config)
		setJobState(s, launcher.JobState{Last: last})
		return s
	}

	for _, to := range []string{"1.1.0", "2.0.0-bad"} {
		t.Run(to, func(t *testing.T) {
			t.Parallel()
			AfterEachWrite(t, 13, setUp, func(s *Shop, write int) bool {
				wasKilled, mayRollBack := s.KilledAt(write, s.Tag(to)), false
				for _, i := range s.Incus.Instances() {
					mayRollBack = mayRollBack || (i.Config[app.KeyJournal] != "" && wasKilled)
				}
				for _, i := range s.Incus.Instances() {
					if mayRollBack && strings.HasPrefix(i.Name, "shop-dump") && !isPaused(s, i.Name) {
						s.T.Errorf("%s may run", i.Name)
					}
				}

				if wasKilled {
					s.MustNot("refresh", s.Refresh())
					s.MustApply(s.Tag("1.1.0"))
				}
				text, _, _ := s.Incus.File("shop-dump", launcher.JobFile)
				if state, _ := launcher.ParseJobState(string(text)); isPaused(s, "shop-dump") || state.Last != last {
					s.T.Errorf("the job is paused, or has lost its state: %q", text)
				}
				return !wasKilled
			})
		})
	}
}

func TestMonitorReportsAJobWithoutItsOutput(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.Write("compose.yaml", withJob)
		w.MustApply(w.Config)
		w.Hears()

		setJobState(w.Shop, launcher.JobState{Last: launcher.JobRun{Began: w.Clock.Now(), Ended: w.Clock.Now(), Status: 3, Output: "canary"}})
		got := strings.Join(w.Ear.Listen(2*time.Minute), "\n")
		if !strings.Contains(got, "job dump of shop has failed with status 3") || strings.Contains(got, "canary") {
			t.Errorf("the reports are %q", got)
		}
		setJobState(w.Shop, launcher.JobState{Last: launcher.JobRun{Began: w.Clock.Now(), Ended: w.Clock.Now()}})
		w.Hears("RESOLVED")
	})
}

func TestOnlyAnUnchangedScheduleMakesUpForTheTimeOfAnUpdate(t *testing.T) {
	t.Parallel()
	s, longAgo := NewShop(t), time.Unix(1, 0).UTC()
	handledAfter := func(triggers string, config Values) time.Time {
		setJobState(s, launcher.JobState{Handled: longAgo})
		s.Write("compose.yaml", strings.Replace(withJob, "manual: true", triggers, 1))
		s.MustApply(config)
		text, _, _ := s.Incus.File("shop-dump", launcher.JobFile)
		state, _ := launcher.ParseJobState(string(text))
		return state.Handled
	}
	s.Write("compose.yaml", withJob)
	s.MustApply(s.Config)

	if !handledAfter(`schedule: ["@daily"]`, s.Config).After(longAgo) {
		t.Error("a new schedule counts from before its apply")
	}
	if !handledAfter(`schedule: ["@daily"]`, s.Tag("1.1.0")).Equal(longAgo) {
		t.Error("an update has skipped the times that were due")
	}
}

func TestStepOfAStoppedServiceDoesNotMigrateItsData(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "entrypoint: /cron.sh", "entrypoint: /cron.sh\n    pid: host\n    pre_start: [{command: migrate}]", 1))
	const step = "shop-cron-pre-start-0"
	s.Incus.OnLog = func(string) string { return LxcStarted + LxcStopped }
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Name == step {
			s.Incus.Meanwhile(1, incustest.To("GET", "/1.0/instances/"+step), func(context.Context) bool { s.Incus.Crash(step); return true })
		}
		return nil
	}
	overridden := func(config Values, isRunning bool) Values {
		return Overriding(config, "cron", Values{"running": isRunning, "ignore": []any{"pid"}, "config": Values{"user.note": "5"}})
	}
	s.MustApply(overridden(s.Config, true))
	s.MustApply(overridden(s.Config, false))
	s.MustApply(overridden(s.Tag("1.1.0"), false))

	if config := s.ConfigOf(step); config[app.KeyVersion] != "1.0.0" || config["user.note"] != "5" {
		t.Errorf("the step has the version %s, and the note %q", config[app.KeyVersion], config["user.note"])
	}
}

// The release 025ea623 gave ./café the volume that ./caf gets.
func TestFolderKeepsTheVolumeOfAnEarlierReleaseInARecovery(t *testing.T) {
	t.Parallel()
	repository := backuptest.NewRepository()
	mounting := func(mounts string) string {
		return strings.ReplaceAll(ShopFile, "[media:/media]", "[media:/media, "+mounts+"]")
	}
	s, offsite := BackedUpShop(t, repository)
	for _, mounts := range []string{"./caf:/a", "./café:/a, ./cafè:/b"} {
		s.Write("compose.yaml", mounting(mounts))
		s.MustApply(s.Config)
		if mounts == "./caf:/a" {
			s.Must(s.Incus.SetVolumeContent("default", "shop-dir-caf", "photos"))
		}
		s.Must(offsite.BackUpNow("shop"))

		next := NewShop(t)
		next.RunningOffsite(repository)
		next.Write("compose.yaml", mounting(strings.Replace(mounts, "caf:", "café:", 1)))
		config := BackedUp(next.Config, "restore", "latest")
		next.MustApply(config)
		next.MustBeSettled(config)
		web, _ := next.Incus.Instance("shop-web")
		for _, device := range web.Devices {
			if content, _ := next.Incus.VolumeContent("default", device["source"]); device["path"] == "/a" && content != "photos" {
				t.Errorf("%s: the folder has the volume %s with %q", mounts, device["source"], content)
			}
		}
	}
}
