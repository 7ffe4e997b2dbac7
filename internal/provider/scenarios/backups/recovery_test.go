package backups_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// holder is a stack, an App or an instance with a volume, on a server of its own.
type holder struct {
	*TestResource
	config Values
	volume string
	// withLogs returns the configuration with one more volume, whose name ends with "logs".
	withLogs func() Values
}

func newStackHolder(t *testing.T) *holder {
	t.Helper()
	s := NewShop(t)
	const file = "services: {db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [db:/data"
	s.Write("compose.yaml", file+"]}}\nvolumes: {db: }")
	return &holder{TestResource: s.TestResource, config: s.Config, volume: "shop-db", withLogs: func() Values {
		s.Write("compose.yaml", file+", logs:/logs]}}\nvolumes: {db: , logs: }")
		return s.Config
	}}
}

func holderOf(r *TestResource, config Values, volume string) *holder {
	data := Values{"data": Values{"path": "/data"}}
	return &holder{TestResource: r, config: With(config, "volumes", data), volume: volume, withLogs: func() Values {
		return With(Disposable(With(config, "rollout", Allowed["rollout"])), "volumes", With(data, "logs", Values{"path": "/logs"}))
	}}
}

// forEachHolder runs a test for all three resources. Each call of onNewServer returns one that is not applied yet.
func forEachHolder(t *testing.T, test func(t *testing.T, onNewServer func() *holder)) {
	t.Helper()
	for kind, create := range map[string]func(*testing.T) *holder{
		"stack":    newStackHolder,
		"app":      func(t *testing.T) *holder { return holderOf(NewStackWorld(t).App(), Keeper(), "web-0-data") },
		"instance": func(t *testing.T) *holder { return holderOf(NewStackWorld(t).Machine(), Nas(Probed), "nas-data") },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, func() *holder { return create(t) }) })
		})
	}
}

// start applies the holder and its backup. more is for backedUp.
func (h *holder) start(repository *backuptest.Repository, more ...any) *Offsite {
	h.T.Helper()
	o := h.RunningOffsite(repository)
	h.MustApply(BackedUp(h.config, more...))
	return o
}

// backsUp writes a text into the volume, and returns the backup of the next night.
func (h *holder) backsUp(o *Offsite, text string) backuptest.Snapshot {
	h.T.Helper()
	h.Must(h.Incus.SetVolumeContent(incustest.DefaultPool, h.volume, text))
	h.Must(o.Night())
	return o.Repository.Snapshots()[0]
}

func (h *holder) holds(want string) {
	h.T.Helper()
	if got, _ := h.Incus.VolumeContent(incustest.DefaultPool, h.volume); got != want {
		h.T.Errorf("volume %s has %q, want %q", h.volume, got, want)
	}
}

func dated(s backuptest.Snapshot) string { return s.ID + ": " + backup.When(s.Time) }

func TestRecoveryAfterATrialAsksForAnID(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		lost := onNewServer()
		trial := onNewServer()
		next := onNewServer()
		home := lost.start(repository)
		lost.backsUp(home, "before the trial")
		trying := trial.start(repository, "restore", "latest")
		wanted := lost.backsUp(home, "real")
		trial.Pass(24 * time.Hour)
		tried := trial.backsUp(trying, "trial")

		next.RunningOffsite(repository)
		latest := BackedUp(next.config, "restore", "latest")
		Warns(t, next.Plan(latest).Diagnostics, dated(wanted), dated(tried), "origin", "Set backup.restore to the ID")
		Says(t, next.Apply(latest), "Change refused", dated(wanted), dated(tried))
		if next.Has(TheAgent); len(next.Incus.Volumes()) > 0 {
			t.Errorf("the refused apply has left %v", next.Incus.Volumes())
		}
		Warns(t, next.Apply(BackedUp(next.config, "restore", wanted.ID)), "An older backup was restored", tried.ID)
		next.holds("real")
	})
}

func TestRecoveryAfterASecondLoss(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		first := onNewServer()
		second := onNewServer()
		third := onNewServer()
		former := first.backsUp(first.start(repository), "first")
		second.Pass(24 * time.Hour)
		o := second.start(repository, "restore", "latest")
		second.backsUp(o, "second")

		third.RunningOffsite(repository)
		Warns(t, third.Apply(BackedUp(third.config, "restore", "latest")), "was itself restored", former.ID)
		third.holds("second")
	})
}

func TestAnOlderBackupIsRestoredAfterAFailedRecovery(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		lost := onNewServer()
		next := onNewServer()
		o := lost.start(repository)
		good := lost.backsUp(o, "good")
		lost.backsUp(o, "corrupt")

		next.RunningOffsite(repository)
		next.Incus.OnStart = func(incus.Instance) error {
			if data, _ := next.Incus.VolumeContent(incustest.DefaultPool, next.volume); data == "corrupt" {
				return errors.New("the data is corrupt")
			}
			return nil
		}
		failed := next.Apply(BackedUp(next.config, "restore", "latest"))
		Mentions(t, failed, "the data is corrupt", "is kept, and the next apply starts on it again", "homelabops history")
		Omits(t, failed, "Everything that was created")

		next.Incus.OnStart = nil
		older := BackedUp(next.config, "restore", good.ID)
		Warns(t, next.Plan(older).Diagnostics, "are kept under other names")
		Warns(t, next.Apply(older), "Volumes kept", "whose recovery has failed")
		next.holds("good")
		hasFailedData := func(v incus.StorageVolume) bool {
			data, _ := next.Incus.VolumeContent(incustest.DefaultPool, v.Name)
			return data == "corrupt"
		}
		if !slices.ContainsFunc(next.Incus.Volumes(), hasFailedData) {
			t.Error("the data of the failed recovery is gone")
		}
	})
}

func TestDrillUsesABackupOfItsOwnServer(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		home := onNewServer()
		trial := onNewServer()
		own := home.backsUp(home.start(repository, "drill_every", "30d"), "real")
		trial.backsUp(trial.start(repository, "restore", "latest"), "trial")
		home.MustNot("refresh", home.Refresh())
		Warns(t, home.Apply(BackedUp(home.config, "drill_every", "30d")), "Drill passed", own.ID)
	})
}

func TestBackupWithoutItsTagsIsRestoredOnlyByItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		lost := newStackHolder(t)
		next := newStackHolder(t)
		repository.SetTags(lost.backsUp(lost.start(repository), "real").ID, "precious")
		retagged := repository.Snapshots()[0]
		next.RunningOffsite(repository)
		Says(t, next.Apply(BackedUp(next.config)), "Change refused", dated(retagged), "unverified")
		Says(t, next.Apply(BackedUp(next.config, "restore", "latest")), "Change refused", dated(retagged), "unverified")
		Warns(t, next.Apply(BackedUp(next.config, "restore", retagged.ID)), "Restored from a backup", "unverified")
		next.holds("real")
	})
}

func TestPlanSaysThatAChangedRestoreHasNoEffect(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o := h.start(backuptest.NewRepository())
		config := BackedUp(h.config, "restore", h.backsUp(o, "monday").ID)
		h.backsUp(o, "tuesday")
		Warns(t, h.Plan(config).Diagnostics, "Nothing is restored", "its instances exist", "restore_point")
		h.MustApply(config)
		h.MustNot("destroy", h.Destroy())
		Warns(t, h.Plan(config).Diagnostics, "Nothing is restored", "the server has the volumes "+h.volume)
		h.MustApply(config)
		h.holds("tuesday")
	})
}

func TestRecoveryNamesItsBackupAndEachEmptyVolume(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		lost := onNewServer()
		next := onNewServer()
		last := lost.backsUp(lost.start(repository), "real")
		config := BackedUp(next.withLogs(), "restore", "latest")
		Warns(t, next.Plan(config).Diagnostics, "Backup is looked up during the apply", `"latest"`)

		next.RunningOffsite(repository)
		planned := next.Plan(config)
		Warns(t, planned.Diagnostics, "Restore from a backup", last.ID, backup.When(last.Time))
		Warns(t, planned.Diagnostics, "Volume will start empty", "logs, which starts empty")
		applied := next.CarryOut(planned)
		next.MustNot("apply", applied)
		Warns(t, applied, "Restored from a backup", last.ID, backup.When(last.Time))
		Warns(t, applied, "Volume was not restored", "logs, which starts empty")
		next.holds("real")
	})
}
