package updates_test

import (
	"cmp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestTheDeadlineOfAStackFollowsItsWork(t *testing.T) {
	t.Parallel()
	const asSet = "did not work again within 5m"
	outside := strings.Replace(ShopFile, "{DATABASE:", "{DB_HOST: nas.lan, DATABASE:", 1)

	for name, c := range map[string]struct {
		file, deadline string
		status         int
		fails, writes  time.Duration // how long the new version does so
		hasNoCounters  bool
		cause          string // empty if the update passes
		advised        string // the deadline that the error suggests; empty for 30m
	}{
		"an idle error":               {fails: time.Hour, cause: "the same error for 1m, without a sign of work"},
		"the same in front":           {file: frontOfShop, fails: time.Hour, cause: "without a sign of work"},
		"a database outside":          {file: outside, fails: 4 * time.Minute},
		"no counters":                 {hasNoCounters: true, fails: 4 * time.Minute},
		"the advice for the deadline": {deadline: "30m", fails: 20 * time.Minute},
		"a long migration":            {fails: 7 * time.Minute, writes: 7 * time.Minute},
		"writes for ever":             {fails: time.Hour, writes: time.Hour, cause: "within 30m, which includes more time", advised: "2h"},
		"the user's deadline":         {deadline: "5m", fails: 7 * time.Minute, writes: 7 * time.Minute, cause: asSet},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := shopWithPages(t, c.file, func(Visit) int { return 200 })
				began := s.Clock.Now()
				s.ServePages(When(cmp.Or(c.status, 500), func(v Visit) bool { return v.Web == "1.1.0" && s.Clock.Now().Sub(began) < c.fails }))
				if !c.hasNoCounters {
					s.ShowCounters(func(instance string) int64 {
						if instance != "shop-db" {
							return 0
						}
						return int64(min(s.Clock.Now().Sub(began), c.writes) / time.Microsecond)
					})
				}

				rollout := Values{}
				if c.deadline != "" {
					rollout["healthy_deadline"] = c.deadline
				}
				said := s.Apply(With(s.Tag("1.1.0"), "rollout", rollout))
				if c.cause == "" {
					s.MustNot("update", said)
					return
				}
				Says(t, said, "Rolled back", c.cause, `rollout = { healthy_deadline = "`+cmp.Or(c.advised, "30m")+`" }`)
				s.Holds("1.0.0")
			})
		})
	}
}

func TestAPageThatWaitsForItsTurnLosesNoTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := shopWithPages(t, strings.Replace(ShopFile, "entrypoint: /cron.sh", "expose: [80]", 1), func(Visit) int { return 200 })
		began := s.Clock.Now()
		since := func() time.Duration { return s.Clock.Now().Sub(began) }
		var cronHasFailed atomic.Bool
		s.ServePages(func(v Visit) int {
			switch {
			case !isUpdated(v) || v.Path == "":
			case !cronHasFailed.Load():
				cronHasFailed.Store(v.Service == "cron")
				return 503
			case v.Service == "web":
				for since() < 7*time.Minute {
					time.Sleep(time.Second)
				}
			}
			return 200
		})
		s.ShowCounters(func(string) int64 { return int64(since() / time.Microsecond) })

		s.MustApply(With(s.Tag("1.1.0"), "rollout", Values{}))
	})
}

func TestNothingRestartsANewVersionBeforeItsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isPromoted, restarts atomic.Bool
		s := shopWithPages(t, "", func(Visit) int { return 200 })
		s.ServePages(func(v Visit) int {
			if i, _ := s.Incus.Instance(v.Instance); isUpdated(v) && v.Path != "" && i.Config[app.KeyPhase] == string(app.Active) {
				isPromoted.Store(true)
				restarts.Store(restarts.Load() || i.Config["boot.autorestart"] != "false")
			}
			return 200
		})

		s.MustApply(s.Tag("1.1.0"))
		if !isPromoted.Load() || restarts.Load() {
			t.Errorf("it was asked while it settled: %t. Incus would have restarted it then: %t", isPromoted.Load(), restarts.Load())
		}
		if i, _ := s.Incus.Instance("shop-web"); i.Config["boot.autorestart"] != "true" {
			t.Error("nothing restarts it after the commit")
		}

		s.ServePages(func(v Visit) int {
			if cron, _ := s.Incus.Instance("shop-cron"); cron.Config[app.KeyRestartsOff] != "" && cron.Config[app.KeyVersion] == "1.0.0" {
				s.SetStatus("shop-cron", "Stopped")
			}
			return 200
		})
		Says(t, s.Apply(s.Tag("1.0.0")), "Rolled back", "shop-cron")
	})
}
