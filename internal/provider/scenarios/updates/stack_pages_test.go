package updates_test

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func isUpdated(v Visit) bool { return v.Version == "1.1.0" }

// shopWithPages runs a file, or else shopFile.
func shopWithPages(t *testing.T, file string, status func(Visit) int) *Shop {
	t.Helper()
	s := NewShop(t, WithForward)
	s.Write("compose.yaml", cmp.Or(file, ShopFile))
	s.ServePages(status)
	s.MustApply(s.Config)
	return s
}

// Variants of shopFile.
var (
	shopWith    = func(keys string) string { return strings.Replace(ShopFile, `ports: ["8000:80"]`, keys, 1) }
	frontOfShop = strings.Replace(shopWith(""), "  cron:", "  front: "+frontService+"\n  cron:", 1)
)

const frontService = `{image: "registry.example.net/web:1.0.0", restart: always, ports: ["8000:80"], depends_on: [web]}`

func TestTheNewVersionMustAnswerWhereTheOldOneDid(t *testing.T) {
	t.Parallel()
	const brokenPage = "its page / on port 80 answers 500"
	during := func(first, last int32) func(Visit) bool {
		var requests atomic.Int32
		return func(v Visit) bool {
			if !isUpdated(v) || v.Path == "" {
				return false
			}
			n := requests.Add(1)
			return n >= first && n <= last
		}
	}
	isMail := func(v Visit) bool { return isUpdated(v) && v.Port == 25 }
	asHost := func(v Visit) bool { return isUpdated(v) && v.Host == "shop.test" }

	for name, c := range map[string]struct {
		file, next string
		override   Values
		status     func(Visit) int
		cause      string // of the rollback; empty for none
		warning    string
	}{
		"an error":                    {status: When(500, isUpdated), cause: brokenPage + " Internal Server Error.\nThe page says: Oops no <intl>"},
		"an error while it settles":   {status: When(500, during(2, 1000)), cause: "after it began to serve"},
		"a migration":                 {status: When(503, during(1, 4))},
		"a refusal":                   {status: When(403, isUpdated), warning: "Page has changed"},
		"an exposed port":             {file: shopWith("expose: [80]"), status: When(0, isUpdated), cause: "port 80 was open before"},
		"a port that it has given up": {file: shopWith("expose: [80]"), next: shopWith(""), status: When(0, isUpdated), warning: "Page has changed"},
		"a second port":               {file: shopWith(`ports: ["8000:80", "25:25"]`), status: When(0, isMail), cause: "it doesn't listen on port 25 any more"},
		"the advice for that":         {file: shopWith(`ports: ["8000:80", "25:25"]`), next: ShopFile, status: When(0, isMail)},
		"the port of a database":      {file: shopWith(`ports: ["8000:5432"]`), status: When(500, isUpdated)},
		"the user's check":            {override: Values{"health": Values{"tcp": Values{"port": 80}}}, status: When(500, isUpdated)},
		"no check":                    {override: Values{"ignore": []any{"healthcheck"}}, status: When(500, isUpdated)},
		"no page check":               {override: Values{"page": Values{"enabled": false}}, status: When(500, isUpdated)},
		"the user's host":             {override: Values{"page": Values{"host": "shop.test"}}, status: When(500, asHost), cause: brokenPage},
		"the user's path": {
			override: Values{"page": Values{"path": "/cart"}}, cause: "page /cart on port 80",
			status: When(500, func(v Visit) bool { return isUpdated(v) && v.Path == "/cart" }),
		},
		"the labels of Traefik": {
			file:   shopWith("labels: ['traefik.http.routers.a.rule=Host(`shop.test`)', traefik.http.services.a.loadbalancer.server.port=80]"),
			status: When(500, asHost), cause: brokenPage,
		},
		"a closed port in a label": {
			file: shopWith("labels: [traefik.http.services.a.loadbalancer.server.port=80]"), status: When(0, isUpdated), cause: "the port is closed",
		},
		"the labels of Caddy": {
			file: shopWith("labels: {caddy: shop.test, caddy.reverse_proxy: '{{upstreams 80}}'}"), status: When(500, asHost), cause: brokenPage,
		},
		"a page on another port": {
			next: shopWith(`ports: ["8000:3000"]`), status: When(0, func(v Visit) bool { return v.Port == map[bool]int{true: 80, false: 3000}[isUpdated(v)] }),
		},
		"an error on another port": {
			next: shopWith(`ports: ["8000:3000"]`), status: When(500, func(v Visit) bool { return v.Port == 3000 }), cause: "port 3000 answers 500",
		},
		"an error in front of it": {
			file: frontOfShop, status: When(502, func(v Visit) bool { return v.Web == "1.1.0" }), cause: "could not get the page of shop-front",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := shopWithPages(t, c.file, c.status)
				s.Write("compose.yaml", cmp.Or(c.next, c.file, ShopFile))
				config := s.Tag("1.1.0")
				if c.override != nil {
					config = Overriding(s.Tag("1.1.0"), "web", c.override)
				}

				said := s.Apply(config)
				if c.cause != "" {
					Says(t, said, "Rolled back", c.cause, "page = { enabled = false }")
					s.Holds("1.0.0")
					if again := Texts(s.Plan(config).Diagnostics); strings.Contains(again, "Restore point available") {
						t.Errorf("the plan of another try advises the failed data:\n%s", again)
					}
					return
				}
				s.MustNot("update", said)
				s.Holds("1.0.0 1.1.0")
				s.MustBeSettled(config)
				if got := regexp.MustCompile(`Page [a-z ]*[a-z]`).FindString(Texts(said)); got != c.warning {
					t.Errorf("want the warning %q:\n%s", c.warning, Texts(said))
				}
				if advice := regexp.MustCompile(`restore_point = "(.*?)"`).FindStringSubmatch(Texts(said)); c.warning != "" {
					s.MustApply(With(s.Config, "restore_point", advice[1]))
					s.Holds("1.0.0 1.0.0")
				}
			})
		})
	}
}

func TestTheYardstickOutlastsTheOldInstance(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*Shop){
		"stopped":   func(s *Shop) { s.MustApply(With(s.Config, "running", false)) },
		"killed":    func(s *Shop) { s.KilledAtFirst("/volumes/.*/snapshots", s.Tag("1.1.0")) },
		"destroyed": func(s *Shop) { s.MustNot("destroy", s.Destroy()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := shopWithPages(t, frontOfShop, When(502, func(v Visit) bool { return v.Web != "1.0.0" }))
				s.Configure(Values{"lock_timeout": "2m"})
				end(s)
				if !s.State.IsNull() {
					s.MustNot("refresh", s.Refresh())
				}

				Mentions(t, s.Apply(s.Tag("1.1.0")), "ERROR", "answers 502")
				s.Holds("1.0.0")
			})
		})
	}
}

func TestAKilledUpdateWithABrokenPageNeverSucceeds(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *Shop { return shopWithPages(t, "", When(500, isUpdated)) }
	AfterEachWrite(t, 29, setUp, func(s *Shop, write int) (over bool) {
		killed := s.KilledAt(write, s.Tag("1.1.0"))
		s.MustNot("refresh", s.Refresh())
		Says(s.T, s.Apply(s.Tag("1.1.0")), "Rolled back", "answers 500")
		s.Holds("1.0.0")
		return !killed
	})
}

func TestPagesJudgeEachKindOfRollout(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]func(*testing.T){
		"a rehearsal": func(t *testing.T) {
			s := shopWithPages(t, "", When(500, isUpdated))
			config := With(s.Tag("1.1.0"), "rollout", Values{"rehearse": true, "healthy_deadline": "20s"})
			Says(t, s.Apply(config), "Rehearsal failed", "answers 500", "never stopped")
		},
		"a drill": func(t *testing.T) {
			s := shopWithPages(t, "", When(500, func(v Visit) bool { return v.Instance != "shop-web" }))
			o := s.RunningOffsite(backuptest.NewRepository())
			config := BackedUp(s.Config, "drill_every", "30d")
			s.MustApply(config)
			s.Must(o.Night())
			s.MustNot("refresh", s.Refresh())
			Says(t, s.Apply(config), "Drill failed", "answers 500")
		},
		"a doubt in a drill": func(t *testing.T) {
			s := shopWithPages(t, "", When(403, func(v Visit) bool { return v.Instance != "shop-web" }))
			o := s.RunningOffsite(backuptest.NewRepository())
			config := BackedUp(s.Config, "drill_every", "30d")
			s.MustApply(config)
			s.Must(o.Night())
			s.MustNot("refresh", s.Refresh())
			Warns(t, s.Apply(config), "Page has changed", "may lack data", "shop-web: its page / on port 80 answers 403")
		},
		"a rolling update": func(t *testing.T) {
			const web = `{image: "registry.example.net/web:${TAG:-1.0.0}", restart: always, deploy: {replicas: 2, update_config: {order: start-first}}}`
			s := shopWithPages(t, "services: {web: "+web+", front: "+frontService+"}", When(502, func(v Visit) bool { return v.Web == "1.1.0" }))
			s.Plan(s.Tag("1.1.0")).Expect(t, "rollout_plan.strategy", "rolling")
			Says(t, s.Apply(s.Tag("1.1.0")), "Rolled back", "shop-front", "answers 502")
			s.MustBeSettled(s.Config)
		},
		"a service that doesn't connect again": func(t *testing.T) {
			s := shopWithPages(t, frontOfShop, func(Visit) int { return 200 })
			before, _ := s.Incus.Instance("shop-front")
			time.Sleep(time.Second)
			s.ServePages(When(502, func(v Visit) bool {
				now, _ := s.Incus.Instance("shop-front")
				return v.Web == "1.1.0" && now.LastUsedAt.Equal(before.LastUsedAt)
			}))
			s.MustApply(s.Tag("1.1.0"))
			s.Holds("1.0.0 1.1.0")
		},
		"a repair beside a page that has broken since": func(t *testing.T) {
			s := shopWithPages(t, "", func(Visit) int { return 200 })
			s.ServePages(func(Visit) int { return 500 })
			s.SetStatus("shop-cron", "Stopped")
			s.MustNot("refresh", s.Refresh())
			Warns(t, s.Apply(s.Tag("1.1.0")), "Page not checked", "answers 500")
			s.Holds("1.0.0 1.1.0")
		},
		"an App behind a site": func(t *testing.T) {
			w := NewWorld(t, WithForward)
			w.ServePages(When(500, func(v Visit) bool { return isUpdated(v) && v.Host == "web.test" }))
			r := w.App()
			config := Values{"name": "web", "type": "generic-stateless", "image": "web/1.0.0", "replicas": "1", "rollout": Values{"healthy_deadline": "20s"}}
			r.MustApply(config)
			w.App().MustApply(Values{
				"name": "door", "type": "caddy", "image": "web/1.0.0", "replicas": "1", "upstreams": Values{"web": Values{"app": "web"}},
				"params": Values{"sites": Values{"web.test": Values{"upstream": "web", "port": 3000}}},
			})

			config["image"] = "web/1.1.0"
			Says(t, r.Apply(config), "Rolled back", "port 3000 answers 500", "set health")
			r.MustApply(With(config, "health", Values{"tcp": Values{"port": 3000}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, story)
		})
	}
}

func TestThePlanSaysHowEachServiceIsJudged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const image = `image: "registry.example.net/web:${TAG:-1.0.0}", restart: always`
		s := shopWithPages(t, `services:
  front: `+frontService+`
  web: {`+image+`, volumes: [media:/media]}
  wiki: {`+image+`, volumes: [db:/data], ports: ["8001:80"]}
  broker: {`+image+`, volumes: [queue:/data], ports: ["1883:1883"]}
volumes: {db: , media: , queue: }`, func(Visit) int { return 200 })

		said := s.Plan(s.Tag("1.1.0")).Diagnostics
		Mentions(t, said, "web passes if it keeps running", "front passes if its page / on port 80 still works (now 200)",
			"wiki passes if it listens on port 80, and its page / on port 80 still works", "broker passes if it listens on port 1883")
		Warns(t, said, "No health check", `"shop": broker: the update can change data`, `overrides = { "broker" = { health = { exec = { command = [`)

		checked := Overriding(s.Tag("1.1.0"), "broker", Values{"health": Values{"exec": Values{"command": []any{"healthy"}}}})
		if said := Texts(s.Plan(checked).Diagnostics); strings.Contains(said, "No health check") {
			t.Errorf("the advice doesn't end the warning:\n%s", said)
		}

		s.ServePages(When(400, func(v Visit) bool { return v.Service == "wiki" && v.Host != "wiki.test" }))
		Warns(t, s.Plan(checked).Diagnostics, "No health check", `overrides = { "wiki" = { page = { host =`)
		named := Overriding(s.Tag("1.1.0"), "wiki", Values{"page": Values{"host": "wiki.test", "path": "/main"}})
		Warns(t, s.Plan(named).Diagnostics, "No health check", `"shop": broker: the update`)

		Warns(t, s.Plan(Overriding(s.Config, "broker", Values{"page": Values{"path": "/"}})).Diagnostics, "Page not checked", "broker")
		for _, bad := range []Values{{"path": "login"}, {"path": "/a\r\nb"}, {"path": "/%"}, {"host": "https://shop.test"}, {"host": "a b"}} {
			Says(t, s.Plan(Overriding(s.Config, "wiki", Values{"page": bad})).Diagnostics, "Invalid health check", "page.")
		}
	})
}

// requests counts the requests for pages.
type requests struct{ all, open, overlapping atomic.Int32 }

// serve returns pages that take some time for their answer.
func (r *requests) serve(status int, takes func(Visit) time.Duration) func(Visit) int {
	return func(v Visit) int {
		if v.Path == "" {
			return status
		}

		r.all.Add(1)
		if r.open.Add(1) > 1 && v.Web == "1.1.0" {
			r.overlapping.Add(1)
		}
		time.Sleep(takes(v))
		r.open.Add(-1)
		return status
	}
}

func atOnce(Visit) time.Duration { return 0 }

func TestAStackGetsOneRequestAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var (
			sent       requests
			isMigrated atomic.Bool
		)
		migrates := func(v Visit) time.Duration {
			if v.Web == "1.1.0" && !isMigrated.Swap(true) {
				return 70 * time.Second
			}
			return time.Millisecond
		}
		file := strings.Replace(shopWith("expose: [80, 8080]"), "  cron:", "  front: "+frontService+"\n  cron:", 1)
		s := shopWithPages(t, file, sent.serve(200, migrates))

		s.MustApply(s.Tag("1.1.0"))
		s.Holds("1.0.0 1.1.0")
		if n := sent.overlapping.Load(); n > 0 {
			t.Errorf("%d requests came while another one was open", n)
		}
	})
}

func TestHowOftenAPageIsAsked(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]struct{ update, hour int32 }{200: {hour: 4}, 401: {update: 2}, 403: {update: 2}, 429: {update: 2}} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var sent requests
				s := shopWithPages(t, "", sent.serve(status, atOnce))
				sent.all.Store(0)
				s.Plan(s.Tag("1.1.0"))
				s.MustApply(s.Tag("1.1.0"))
				if got := sent.all.Swap(0); want.update > 0 && got != want.update {
					t.Errorf("the update has sent %d requests, want %d", got, want.update)
				}

				time.Sleep(time.Until(s.Clock.Now()))
				s.RunningOffsite(backuptest.NewRepository())
				ear := &Listener{World: s.World}
				s.Agents.Receivers = ear
				s.Monitor().MustApply(HomeMonitor)
				if reports := ear.Listen(55 * time.Minute); len(reports) > 0 || sent.all.Load() != want.hour {
					t.Errorf("the monitor has sent %d requests, want %d. It reports %q", sent.all.Load(), want.hour, reports)
				}
			})
		})
	}
}
