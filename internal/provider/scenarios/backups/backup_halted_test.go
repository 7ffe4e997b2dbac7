package backups_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestChangeOfBackupNeedsNoRunningInstance(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		o := h.RunningOffsite(backuptest.NewRepository())
		usbSaves := o.AddUSB()
		toOffsite, toUSB := BackedUp(h.config), BackedUp(h.config, "to", "default/usb")
		goesTo := func(config Values, offsite, usb bool) {
			t.Helper()
			said := append(h.Plan(config).Diagnostics, h.Apply(config)...)
			h.MustNot("apply", said)
			if text := Texts(said); strings.Contains(text, "wait for the next start") || strings.Contains(text, "outside") {
				t.Errorf("it says:\n%s", text)
			}
			if o.Saves() != offsite || usbSaves() != usb {
				t.Fatalf("with %v, want a backup offsite: %t, on USB: %t", config, offsite, usb)
			}
			HasTitles(t, h.Refresh())
			h.MustBeSettled(config)
		}

		h.MustApply(h.config)
		goesTo(Halted(toOffsite), true, false)
		goesTo(Halted(h.config), false, false)
		goesTo(Halted(toOffsite), true, false)
		goesTo(toOffsite, true, false)
		goesTo(Halted(toUSB), false, true)
		goesTo(toOffsite, true, false)
		Mentions(t, h.Apply(Halted(BackedUp(h.config, "to", "nas"))), `no homelabops_backup named "nas"`)
		goesTo(Halted(toUSB), false, true)

		o.MustNot("destroy", o.Destroy())
		HasTitles(t, h.Refresh())
		h.MustApply(toUSB)
		h.MustBeSettled(toUSB)
		if !usbSaves() {
			t.Error("it has no backup after its start")
		}
	})
}

func TestStopAfterAnInterruptedUpdateSaysThatBackupsFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewShop(t)
		o := s.RunningOffsite(backuptest.NewRepository())
		s.Configure(Values{"lock_timeout": "2m"})
		config := BackedUp(s.Config)
		s.MustApply(config)
		s.KilledAtFirst("/volumes/.*/snapshots/", BackedUp(s.Tag("1.1.0")))

		time.Sleep(2 * time.Minute) // its locks expire
		s.Pass(2 * time.Minute)
		s.MustNot("refresh", s.Refresh())
		Warns(t, s.Apply(Halted(config)), "No backup until the next start")
		if err := o.Night(); err == nil || !strings.Contains(err.Error(), "without running = false") {
			t.Errorf("the backup says: %v", err)
		}

		s.MustApply(config)
		HasTitles(t, s.Apply(Halted(config)))
		if !o.Saves() {
			t.Error("the advice has not helped")
		}
	})
}

func TestStartThatFailsKeepsTheChangedBackup(t *testing.T) {
	t.Parallel()
	forEachHolder(t, func(t *testing.T, onNewServer func() *holder) {
		h := onNewServer()
		toUSB := BackedUp(h.config, "to", "default/usb")
		broken := Disposable(With(With(toUSB, "image", "web/2.0.0-bad"), "rollout", Allowed["rollout"]))
		if files, isStack := h.config["files"].([]any); isStack {
			s := &Shop{TestResource: h.TestResource, Folder: strings.TrimSuffix(files[0].(string), "compose.yaml")}
			s.Write("compose.yaml", ShopFile)
			broken = With(toUSB, "variables", Values{"TAG": "2.0.0-bad"})
		}
		o := h.start(backuptest.NewRepository())
		usbSaves := o.AddUSB()
		h.MustApply(Halted(toUSB))

		Says(t, h.Apply(broken), "Rolled back", BadVersion)
		if !usbSaves() || o.Saves() {
			t.Error("the rollback has changed the backup")
		}

		h.MustNot("refresh", h.Refresh())
		h.MustApply(BackedUp(h.config))
		if usbSaves() || !o.Saves() {
			t.Error("the former backup is not in use again")
		}
	})
}
