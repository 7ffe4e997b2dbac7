package provider_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// addUSB applies a second homelabops_backup. The function that it returns runs its backup, and reports whether that has saved anything.
func (o *offsite) addUSB() (saves func() bool) {
	o.t.Helper()
	const address = "s3:https://s3.example.net/usb"
	repository := backuptest.NewRepository()
	o.agents.Add(address, repository)
	o.backup().mustApply(with(with(o.config, "name", "usb"), "repository", address))
	return func() bool {
		before := len(repository.Calls("backup"))
		o.passUntil(3, 30)
		o.must(o.agents.RunScheduled(o.t.Context(), "backup-usb"))
		return len(repository.Calls("backup")) > before
	}
}

// saves runs the backup of the next night, and reports whether that has saved anything.
func (o *offsite) saves() bool {
	before := len(o.repository.Calls("backup"))
	o.must(o.night())
	return len(o.repository.Calls("backup")) > before
}

func TestChangeOfBackupNeedsNoRunningInstance(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o := h.runningOffsite(backuptest.NewRepository())
		usbSaves := o.addUSB()
		toOffsite, toUSB := backedUp(h.config), backedUp(h.config, "to", "default/usb")
		goesTo := func(config values, offsite, usb bool) {
			t.Helper()
			said := append(h.plan(config).diagnostics, h.apply(config)...)
			h.mustNot("apply", said)
			if text := texts(said); strings.Contains(text, "wait for the next start") || strings.Contains(text, "outside") {
				t.Errorf("it says:\n%s", text)
			}
			if o.saves() != offsite || usbSaves() != usb {
				t.Fatalf("with %v, want a backup offsite: %t, on USB: %t", config, offsite, usb)
			}
			hasTitles(t, h.refresh())
			h.mustBeSettled(config)
		}

		h.mustApply(h.config)
		goesTo(halted(toOffsite), true, false)
		goesTo(halted(h.config), false, false)
		goesTo(halted(toOffsite), true, false)
		goesTo(toOffsite, true, false)
		goesTo(halted(toUSB), false, true)
		goesTo(toOffsite, true, false)
		mentions(t, h.apply(halted(backedUp(h.config, "to", "nas"))), `no homelabops_backup named "nas"`)
		goesTo(halted(toUSB), false, true)

		o.mustNot("destroy", o.destroy())
		hasTitles(t, h.refresh())
		h.mustApply(toUSB)
		h.mustBeSettled(toUSB)
		if !usbSaves() {
			t.Error("it has no backup after its start")
		}
	})
}

func TestStopAfterAnInterruptedUpdateSaysThatBackupsFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		o := s.runningOffsite(backuptest.NewRepository())
		s.configure(values{"lock_timeout": "2m"})
		config := backedUp(s.config)
		s.mustApply(config)
		s.killedAtFirst("/volumes/.*/snapshots/", backedUp(s.tag("1.1.0")))

		time.Sleep(2 * time.Minute) // its locks expire
		s.pass(2 * time.Minute)
		s.mustNot("refresh", s.refresh())
		warns(t, s.apply(halted(config)), "No backup until the next start")
		if err := o.night(); err == nil || !strings.Contains(err.Error(), "without running = false") {
			t.Errorf("the backup says: %v", err)
		}

		s.mustApply(config)
		hasTitles(t, s.apply(halted(config)))
		if !o.saves() {
			t.Error("the advice has not helped")
		}
	})
}

func TestStartThatFailsKeepsTheChangedBackup(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		toUSB := backedUp(h.config, "to", "default/usb")
		broken := with(with(toUSB, "image", "web/2.0.0-bad"), "rollout", allowed["rollout"])
		if files, isStack := h.config["files"].([]any); isStack {
			s := &shop{testResource: h.testResource, folder: strings.TrimSuffix(files[0].(string), "compose.yaml")}
			s.write("compose.yaml", shopFile)
			broken = with(toUSB, "variables", values{"TAG": "2.0.0-bad"})
		}
		o := h.start(backuptest.NewRepository())
		usbSaves := o.addUSB()
		h.mustApply(halted(toUSB))

		says(t, h.apply(broken), "Rolled back", badVersion)
		if !usbSaves() || o.saves() {
			t.Error("the rollback has changed the backup")
		}

		h.mustNot("refresh", h.refresh())
		h.mustApply(backedUp(h.config))
		if usbSaves() || !o.saves() {
			t.Error("the former backup is not in use again")
		}
	})
}
