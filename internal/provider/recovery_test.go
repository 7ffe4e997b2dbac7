package provider_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// holder is a stack, an App or an instance with a volume, on a server of its own.
type holder struct {
	*testResource
	config values
	volume string
	// withLogs returns the configuration with one more volume, whose name ends with "logs".
	withLogs func() values
}

func newStackHolder(t *testing.T) *holder {
	t.Helper()
	s := newShop(t)
	const file = "services: {db: {image: registry.example.net/web:1.0.0, restart: always, volumes: [db:/data"
	s.write("compose.yaml", file+"]}}\nvolumes: {db: }")
	return &holder{testResource: s.testResource, config: s.config, volume: "shop-db", withLogs: func() values {
		s.write("compose.yaml", file+", logs:/logs]}}\nvolumes: {db: , logs: }")
		return s.config
	}}
}

func holderOf(r *testResource, config values, volume string) *holder {
	data := values{"data": values{"path": "/data"}}
	return &holder{testResource: r, config: with(config, "volumes", data), volume: volume, withLogs: func() values {
		return with(with(config, "rollout", allowed["rollout"]), "volumes", with(data, "logs", values{"path": "/logs"}))
	}}
}

// forEachHolder runs a test for all three resources. Each call of onNewServer returns one that is not applied yet.
func forEachHolder(t *testing.T, test func(t *testing.T, onNewServer func() *holder)) {
	t.Helper()
	for kind, create := range map[string]func(*testing.T) *holder{
		"stack":    newStackHolder,
		"app":      func(t *testing.T) *holder { return holderOf(newStackWorld(t).app(), keeper(), "web-0-data") },
		"instance": func(t *testing.T) *holder { return holderOf(newStackWorld(t).machine(), nas(probed), "nas-data") },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, func() *holder { return create(t) }) })
		})
	}
}

// start applies the holder and its backup. more is for backedUp.
func (h *holder) start(repository *backuptest.Repository, more ...any) *offsite {
	h.t.Helper()
	o := h.runningOffsite(repository)
	h.mustApply(backedUp(h.config, more...))
	return o
}

// backsUp writes a text into the volume, and returns the backup of the next night.
func (h *holder) backsUp(o *offsite, text string) backuptest.Snapshot {
	h.t.Helper()
	h.must(h.incus.SetVolumeContent(incustest.DefaultPool, h.volume, text))
	h.must(o.night())
	return o.repository.Snapshots()[0]
}

func (h *holder) holds(want string) {
	h.t.Helper()
	if got, _ := h.incus.VolumeContent(incustest.DefaultPool, h.volume); got != want {
		h.t.Errorf("volume %s has %q, want %q", h.volume, got, want)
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
		wanted := lost.backsUp(lost.start(repository), "real")
		tried := trial.backsUp(trial.start(repository, "restore", "latest"), "trial")

		next.runningOffsite(repository)
		latest := backedUp(next.config, "restore", "latest")
		warns(t, next.plan(latest).diagnostics, dated(wanted), dated(tried), "origin", "Set backup.restore to the ID")
		says(t, next.apply(latest), "Change refused", dated(wanted), dated(tried))
		if next.has(theAgent); len(next.incus.Volumes()) > 0 {
			t.Errorf("the refused apply has left %v", next.incus.Volumes())
		}
		warns(t, next.apply(backedUp(next.config, "restore", wanted.ID)), "An older backup was restored", tried.ID)
		next.holds("real")
	})
}

func TestSuccessorRestoresItsOwnBackupAfterAMonth(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		repository := backuptest.NewRepository()
		lost := onNewServer()
		next := onNewServer()
		lost.backsUp(lost.start(repository), "former")
		o := next.start(repository, "restore", "latest")
		next.pass(30 * 24 * time.Hour)
		next.backsUp(o, "present")
		next.mustNot("destroy", next.destroy())
		next.incus.RemoveVolume(incustest.DefaultPool, next.volume)
		next.mustApply(backedUp(next.config, "restore", "latest"))
		next.holds("present")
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
		home.mustNot("refresh", home.refresh())
		warns(t, home.apply(backedUp(home.config, "drill_every", "30d")), "Drill passed", own.ID)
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
		next.runningOffsite(repository)
		says(t, next.apply(backedUp(next.config)), "Change refused", dated(retagged), "unverified")
		says(t, next.apply(backedUp(next.config, "restore", "latest")), "Change refused", dated(retagged), "unverified")
		warns(t, next.apply(backedUp(next.config, "restore", retagged.ID)), "Restored from a backup", "unverified")
		next.holds("real")
	})
}

func TestPlanSaysThatAChangedRestoreHasNoEffect(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o := h.start(backuptest.NewRepository())
		config := backedUp(h.config, "restore", h.backsUp(o, "monday").ID)
		h.backsUp(o, "tuesday")
		warns(t, h.plan(config).diagnostics, "Nothing is restored", "its instances exist", "restore_point")
		h.mustApply(config)
		h.mustNot("destroy", h.destroy())
		warns(t, h.plan(config).diagnostics, "Nothing is restored", "the server has the volumes "+h.volume)
		h.mustApply(config)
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
		config := backedUp(next.withLogs(), "restore", "latest")
		warns(t, next.plan(config).diagnostics, "Backup is looked up during the apply", `"latest"`)

		next.runningOffsite(repository)
		planned := next.plan(config)
		warns(t, planned.diagnostics, "Restore from a backup", last.ID, backup.When(last.Time))
		warns(t, planned.diagnostics, "Volume will start empty", "logs, which starts empty")
		applied := next.carryOut(planned)
		next.mustNot("apply", applied)
		warns(t, applied, "Restored from a backup", last.ID, backup.When(last.Time))
		warns(t, applied, "Volume was not restored", "logs, which starts empty")
		next.holds("real")
	})
}
