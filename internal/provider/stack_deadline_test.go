package provider_test

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// showCounters gives each instance one process, which has written some bytes.
func (w *world) showCounters(written func(instance string) int64) {
	w.incus.OnRead = func(instance, path string) []byte {
		switch path {
		case "/proc/1/stat":
			return []byte("1 (web) S 0 1 1 0 -1 0 0 0 0 0 1 1 0 0 20 0\n")
		case "/proc/1/io":
			return fmt.Appendf(nil, "read_bytes: 0\nwrite_bytes: %d\n", written(instance))
		}
		return nil
	}
}

func TestTheDeadlineOfAStackFollowsItsWork(t *testing.T) {
	t.Parallel()
	const asSet = "did not work again within 5m"
	outside := strings.Replace(shopFile, "{DATABASE:", "{DB_HOST: nas.lan, DATABASE:", 1)

	for name, c := range map[string]struct {
		file, deadline string
		status         int
		fails, writes  time.Duration // how long the new version does so
		hasNoCounters  bool
		cause          string // empty if the update passes
	}{
		"an idle error":               {fails: time.Hour, cause: "the same error for 1m, without a sign of work"},
		"the same in front":           {file: frontOfShop, fails: time.Hour, cause: "without a sign of work"},
		"a database outside":          {file: outside, fails: 4 * time.Minute},
		"no counters":                 {hasNoCounters: true, fails: 4 * time.Minute},
		"the advice for the deadline": {deadline: "30m", fails: 20 * time.Minute},
		"a long migration":            {fails: 7 * time.Minute, writes: 7 * time.Minute},
		"writes for ever":             {fails: time.Hour, writes: time.Hour, cause: "within 30m, which includes more time"},
		"the user's deadline":         {deadline: "5m", fails: 7 * time.Minute, writes: 7 * time.Minute, cause: asSet},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := shopWithPages(t, c.file, func(visit) int { return 200 })
				began := s.clock.Now()
				s.servePages(when(cmp.Or(c.status, 500), func(v visit) bool { return v.web == "1.1.0" && s.clock.Now().Sub(began) < c.fails }))
				if !c.hasNoCounters {
					s.showCounters(func(instance string) int64 {
						if instance != "shop-db" {
							return 0
						}
						return int64(min(s.clock.Now().Sub(began), c.writes) / time.Microsecond)
					})
				}

				rollout := values{}
				if c.deadline != "" {
					rollout["healthy_deadline"] = c.deadline
				}
				said := s.apply(with(s.tag("1.1.0"), "rollout", rollout))
				if c.cause == "" {
					s.mustNot("update", said)
					return
				}
				says(t, said, "Rolled back", c.cause, `rollout = { healthy_deadline = "30m" }`)
				s.holds("1.0.0")
			})
		})
	}
}

func TestAPageThatWaitsForItsTurnLosesNoTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := shopWithPages(t, strings.Replace(shopFile, "entrypoint: /cron.sh", "expose: [80]", 1), func(visit) int { return 200 })
		began := s.clock.Now()
		since := func() time.Duration { return s.clock.Now().Sub(began) }
		var cronHasFailed atomic.Bool
		s.servePages(func(v visit) int {
			switch {
			case !isUpdated(v) || v.path == "":
			case !cronHasFailed.Load():
				cronHasFailed.Store(v.service == "cron")
				return 503
			case v.service == "web":
				for since() < 7*time.Minute {
					time.Sleep(time.Second)
				}
			}
			return 200
		})
		s.showCounters(func(string) int64 { return int64(since() / time.Microsecond) })

		s.mustApply(with(s.tag("1.1.0"), "rollout", values{}))
	})
}

func TestNothingRestartsANewVersionBeforeItsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isPromoted, restarts atomic.Bool
		s := shopWithPages(t, "", func(visit) int { return 200 })
		s.servePages(func(v visit) int {
			if i, _ := s.incus.Instance(v.instance); isUpdated(v) && v.path != "" && i.Config[app.KeyPhase] == string(app.Active) {
				isPromoted.Store(true)
				restarts.Store(restarts.Load() || i.Config["boot.autorestart"] != "false")
			}
			return 200
		})

		s.mustApply(s.tag("1.1.0"))
		if !isPromoted.Load() || restarts.Load() {
			t.Errorf("it was asked while it settled: %t. Incus would have restarted it then: %t", isPromoted.Load(), restarts.Load())
		}
		if i, _ := s.incus.Instance("shop-web"); i.Config["boot.autorestart"] != "true" {
			t.Error("nothing restarts it after the commit")
		}

		s.servePages(func(v visit) int {
			if cron, _ := s.incus.Instance("shop-cron"); cron.Config[app.KeyPaused] != "" && cron.Config[app.KeyVersion] == "1.0.0" {
				s.setStatus("shop-cron", "Stopped")
			}
			return 200
		})
		says(t, s.apply(s.tag("1.0.0")), "Rolled back", "shop-cron")
	})
}
