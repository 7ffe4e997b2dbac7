package backups_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func newWatchedShop(t *testing.T) *WatchedShop {
	t.Helper()
	s := NewShop(t, WithForward)
	pageIsBroken := &atomic.Bool{}
	s.ServePages(When(500, func(Visit) bool { return pageIsBroken.Load() }))
	time.Sleep(time.Until(s.Clock.Now())) // the server has the time of the bubble
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Incus.UsedBelow = map[string]uint64{"/media": 10}
	s.Config = BackedUp(s.Config)
	s.MustApply(s.Config)

	w := &WatchedShop{Shop: s, Backup: o, Watcher: s.Monitor(), Ear: &Listener{World: s.World}, PageIsBroken: pageIsBroken}
	w.Agents.Receivers = w.Ear
	w.Watcher.MustApply(HomeMonitor)
	w.Hears()
	return w
}

func TestTheMonitorReportsEachTroubleOnceAndItsEnd(t *testing.T) {
	t.Parallel()
	for text, c := range map[string]struct{ begin, end func(*WatchedShop) }{
		"shop-web is stopped": {func(w *WatchedShop) { w.SetStatus("shop-web", "Stopped") }, (*WatchedShop).Repair},
		"shop-db is unhealthy": {
			func(w *WatchedShop) { w.Incus.SetHealth("shop-db", launcher.Health{Status: launcher.Unhealthy}) },
			func(w *WatchedShop) { w.Incus.SetHealth("shop-db", launcher.Health{Status: launcher.Healthy}) },
		},
		"shop-web: its page / on port 80 answers 500": {
			func(w *WatchedShop) {
				w.PageIsBroken.Store(true)
				w.Edit("shop-db", func(i *incus.Instance) { i.LastUsedAt = w.Clock.Now() }) // the page is asked at once after any start in its stack
			},
			func(w *WatchedShop) { w.PageIsBroken.Store(false) },
		},
		"an update of shop was interrupted": {
			func(w *WatchedShop) {
				w.KilledAtFirst("/volumes/.*/snapshots", w.Tag("1.1.0"))
			},
			(*WatchedShop).Repair,
		},
		"is 95% full": {func(w *WatchedShop) { w.Incus.UsedSpace = 95 << 30 }, func(w *WatchedShop) { w.Incus.UsedSpace = 0 }},
		"volume shop-media is 99% full, with 1.0 MiB free": {
			func(w *WatchedShop) { w.Incus.UsedBelow["/media"] = 99 },
			func(w *WatchedShop) { w.Incus.UsedBelow["/media"] = 80 },
		},
		"backup offsite of shop is overdue": {
			func(w *WatchedShop) { w.Pass(72 * time.Hour) }, func(w *WatchedShop) { w.Must(w.Backup.Night()) },
		},
	} {
		t.Run(text, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWatchedShop(t)
				for range 2 {
					c.begin(w)
					w.Hears(text)
					w.Ear.Process = nil
					w.Hears()
					c.end(w)
					w.Hears("RESOLVED")
				}
			})
		})
	}
}

func TestTheMonitorIsQuietAboutWhatTheUserDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		checks := w.Incus.OnExec
		w.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
			w.Ear.Look()
			return checks(ctx, c)
		}

		w.MustApply(w.Tag("1.1.0"))
		Says(t, w.Apply(w.Tag("2.0.0-bad")), "Rolled back", BadVersion)
		w.Must(w.Backup.Night())
		w.Hears()
		w.MustApply(With(w.Tag("1.1.0"), "overrides", Values{"web": Values{"running": false}}))
		w.Hears()
		w.Incus.UsedBelow["/media"] = 99
		w.Hears("volume shop-media")
		w.MustApply(Halted(w.Tag("1.1.0")))
		w.Hears("RESOLVED") // nothing writes there any more
		w.Incus.UsedBelow["/media"] = 10
		w.MustApply(w.Tag("1.1.0"))
		w.Must(w.Incus.Reboot())
		w.Hears()
		w.MustNot("destroy", w.Destroy())
		w.Hears()

		if w.Ear.Heartbeats < 12 {
			t.Errorf("twelve minutes had %d heartbeats", w.Ear.Heartbeats)
		}
	})
}

func TestAReceiverThatWasDownForADayGetsEachReportOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.Ear.IsDown = true
		w.SetStatus("shop-web", "Stopped")
		w.Hears()
		w.Repair()
		w.Hears()
		w.SetStatus("shop-cron", "Stopped")
		w.Hears()

		w.Must(w.Backup.Night())
		said := w.Watcher.Refresh()
		Warns(t, said, "Monitor can't report", "connection refused", "Waiting reports: 3")
		if strings.Contains(Texts(said), "canary") {
			t.Errorf("the warning has the URL:\n%s", Texts(said))
		}
		moved := With(HomeMonitor, "ping_url", "https://ping.example.net/another")
		Warns(t, w.Watcher.Apply(moved), "Greeting failed", "ping_url", "connection refused")

		w.Ear.IsDown = false
		w.Ear.Refusal = "OK (rate limited)"
		w.Hears()
		w.Ear.Refusal = ""
		w.Hears("shop-web is stopped", "RESOLVED", "shop-cron is stopped")
		w.Hears()

		w.Watcher.MustApply(With(moved, "notify_url", "https://ntfy.example.net/home"))
		w.Hears("shop-cron is stopped") // only the new receiver
		if w.Ear.Greetings != 3 {
			t.Errorf("three URLs have got %d greetings", w.Ear.Greetings)
		}
	})
}

func TestAStatusThatCantBeReadEndsNoTrouble(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.Incus.SetHealth("shop-db", launcher.Health{Status: launcher.Unhealthy})
		w.Hears("shop-db is unhealthy")
		w.Incus.FailNth(0, func(r incustest.Request) bool { return strings.HasSuffix(r.Path, "/files") }, http.StatusInternalServerError, "busy")
		w.Hears()
	})
}

func TestAMonitorIsRepairedAndLeavesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.Watcher.MustBeSettled(HomeMonitor)
		Says(t, w.Watcher.Validate(With(HomeMonitor, "ping_url", "ping.example.net")), "Invalid monitor", "https://")
		for _, password := range []string{"a#b", "1#b", "a/b", "1/b", "1?b", "a?b", "a%", "a b"} {
			Says(t, w.Watcher.Validate(With(HomeMonitor, "notify_url", "https://me:"+password+"@ntfy.example.net/home")), "Invalid monitor", "# as %23")
		}

		w.SetStatus(TheMonitor, "Stopped")
		w.MustNot("refresh", w.Watcher.Refresh())
		w.Watcher.Expect("status", "stopped")
		w.Watcher.MustApply(HomeMonitor)
		w.Watcher.Expect("status", "running")
		w.Monitor().MustApply(HomeMonitor) // the state is lost

		w.MustNot("destroy", w.Watcher.Destroy())
		w.Has(append([]string{TheAgent}, ShopServices...)...)
	})
}

func TestAPlanKnowsOfASickServiceAndAFullPool(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Incus.SetHealth("shop-web", launcher.Health{Status: launcher.Unhealthy, Output: "no database"})
	s.Incus.UsedSpace = 95 << 30
	s.NextCommand()

	said := append(s.Refresh(), s.Plan(s.Config).Diagnostics...)
	Warns(t, said, "Not healthy", "shop-web", "no database")
	Warns(t, said, "Pool is nearly full", "95%")
}
