package provider_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

var homeMonitor = values{"name": "home", "ping_url": "https://ping.example.net/canary"}

// watchedShop is a stack with a backup and a monitor.
type watchedShop struct {
	*shop
	backup  *offsite
	watcher *testResource
	ear     *listener

	pageIsBroken *atomic.Bool
}

func newWatchedShop(t *testing.T) *watchedShop {
	t.Helper()
	s := newShop(t, withForward)
	pageIsBroken := &atomic.Bool{}
	s.servePages(when(500, func(visit) bool { return pageIsBroken.Load() }))
	time.Sleep(time.Until(s.clock.Now())) // the server has the time of the bubble
	o := s.runningOffsite(backuptest.NewRepository())
	s.incus.UsedBelow = map[string]uint64{"/media": 10}
	s.config = backedUp(s.config)
	s.mustApply(s.config)

	w := &watchedShop{shop: s, backup: o, watcher: s.monitor(), ear: &listener{world: s.world}, pageIsBroken: pageIsBroken}
	w.agents.Receivers = w.ear
	w.watcher.mustApply(homeMonitor)
	w.hears()
	return w
}

// hears fails unless exactly such reports arrive within two minutes.
func (w *watchedShop) hears(want ...string) {
	w.t.Helper()
	if got := w.ear.listen(2 * time.Minute); !slices.EqualFunc(got, want, strings.Contains) {
		w.t.Errorf("the reports are %q, want %q", got, want)
	}
}

func (w *world) setStatus(instance, status string) {
	w.edit(instance, func(i *incus.Instance) { i.Status = status })
}

func (w *watchedShop) repair() {
	w.mustNot("refresh", w.refresh())
	w.mustApply(w.config)
}

func TestTheMonitorReportsEachTroubleOnceAndItsEnd(t *testing.T) {
	t.Parallel()
	for text, c := range map[string]struct{ begin, end func(*watchedShop) }{
		"shop-web is stopped": {func(w *watchedShop) { w.setStatus("shop-web", "Stopped") }, (*watchedShop).repair},
		"shop-db is unhealthy": {
			func(w *watchedShop) { w.incus.SetHealth("shop-db", launcher.Health{Status: launcher.Unhealthy}) },
			func(w *watchedShop) { w.incus.SetHealth("shop-db", launcher.Health{Status: launcher.Healthy}) },
		},
		"shop-web: its page / on port 80 answers 500": {
			func(w *watchedShop) {
				w.pageIsBroken.Store(true)
				w.edit("shop-db", func(i *incus.Instance) { i.LastUsedAt = w.clock.Now() }) // the page is asked at once after any start in its stack
			},
			func(w *watchedShop) { w.pageIsBroken.Store(false) },
		},
		"an update of shop was interrupted": {
			func(w *watchedShop) {
				w.killedAtFirst("/volumes/.*/snapshots", w.tag("1.1.0"))
			},
			(*watchedShop).repair,
		},
		"is 95% full": {func(w *watchedShop) { w.incus.UsedSpace = 95 << 30 }, func(w *watchedShop) { w.incus.UsedSpace = 0 }},
		"volume shop-media is 99% full, with 1.0 MiB free": {
			func(w *watchedShop) { w.incus.UsedBelow["/media"] = 99 },
			func(w *watchedShop) { w.incus.UsedBelow["/media"] = 80 },
		},
		"backup offsite of shop is overdue": {
			func(w *watchedShop) { w.pass(72 * time.Hour) }, func(w *watchedShop) { w.must(w.backup.night()) },
		},
	} {
		t.Run(text, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWatchedShop(t)
				for range 2 {
					c.begin(w)
					w.hears(text)
					w.ear.process = nil
					w.hears()
					c.end(w)
					w.hears("RESOLVED")
				}
			})
		})
	}
}

func TestTheMonitorIsQuietAboutWhatTheUserDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		checks := w.incus.OnExec
		w.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
			w.ear.look()
			return checks(ctx, c)
		}

		w.mustApply(w.tag("1.1.0"))
		says(t, w.apply(w.tag("2.0.0-bad")), "Rolled back", badVersion)
		w.must(w.backup.night())
		w.hears()
		w.mustApply(with(w.tag("1.1.0"), "overrides", values{"web": values{"running": false}}))
		w.hears()
		w.incus.UsedBelow["/media"] = 99
		w.hears("volume shop-media")
		w.mustApply(halted(w.tag("1.1.0")))
		w.hears("RESOLVED") // nothing writes there any more
		w.incus.UsedBelow["/media"] = 10
		w.mustApply(w.tag("1.1.0"))
		w.must(w.incus.Reboot())
		w.hears()
		w.mustNot("destroy", w.destroy())
		w.hears()

		if w.ear.heartbeats < 12 {
			t.Errorf("twelve minutes had %d heartbeats", w.ear.heartbeats)
		}
	})
}

func TestAReceiverThatWasDownForADayGetsEachReportOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.ear.isDown = true
		w.setStatus("shop-web", "Stopped")
		w.hears()
		w.repair()
		w.hears()
		w.setStatus("shop-cron", "Stopped")
		w.hears()

		w.must(w.backup.night())
		said := w.watcher.refresh()
		warns(t, said, "Monitor can't report", "connection refused", "Waiting reports: 3")
		if strings.Contains(texts(said), "canary") {
			t.Errorf("the warning has the URL:\n%s", texts(said))
		}
		moved := with(homeMonitor, "ping_url", "https://ping.example.net/another")
		warns(t, w.watcher.apply(moved), "Greeting failed", "ping_url", "connection refused")

		w.ear.isDown = false
		w.ear.refusal = "OK (rate limited)"
		w.hears()
		w.ear.refusal = ""
		w.hears("shop-web is stopped", "RESOLVED", "shop-cron is stopped")
		w.hears()

		w.watcher.mustApply(with(moved, "notify_url", "https://ntfy.example.net/home"))
		w.hears("shop-cron is stopped") // only the new receiver
		if w.ear.greetings != 3 {
			t.Errorf("three URLs have got %d greetings", w.ear.greetings)
		}
	})
}

func TestAStatusThatCantBeReadEndsNoTrouble(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.incus.SetHealth("shop-db", launcher.Health{Status: launcher.Unhealthy})
		w.hears("shop-db is unhealthy")
		w.incus.FailNth(0, func(r incustest.Request) bool { return strings.HasSuffix(r.Path, "/files") }, http.StatusInternalServerError, "busy")
		w.hears()
	})
}

func TestAMonitorIsRepairedAndLeavesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedShop(t)
		w.watcher.mustBeSettled(homeMonitor)
		says(t, w.watcher.validate(with(homeMonitor, "ping_url", "ping.example.net")), "Invalid monitor", "https://")
		for _, password := range []string{"a#b", "1#b", "a/b", "1/b", "1?b", "a?b", "a%", "a b"} {
			says(t, w.watcher.validate(with(homeMonitor, "notify_url", "https://me:"+password+"@ntfy.example.net/home")), "Invalid monitor", "# as %23")
		}

		w.setStatus(theMonitor, "Stopped")
		w.mustNot("refresh", w.watcher.refresh())
		w.watcher.expect("status", "stopped")
		w.watcher.mustApply(homeMonitor)
		w.watcher.expect("status", "running")
		w.monitor().mustApply(homeMonitor) // the state is lost

		w.mustNot("destroy", w.watcher.destroy())
		w.has(append([]string{theAgent}, shopServices...)...)
	})
}

func TestAPlanKnowsOfASickServiceAndAFullPool(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	s.incus.SetHealth("shop-web", launcher.Health{Status: launcher.Unhealthy, Output: "no database"})
	s.incus.UsedSpace = 95 << 30
	s.nextCommand()

	said := append(s.refresh(), s.plan(s.config).diagnostics...)
	warns(t, said, "Not healthy", "shop-web", "no database")
	warns(t, said, "Pool is nearly full", "95%")
}
