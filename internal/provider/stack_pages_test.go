package provider_test

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

var withForward = incustest.WithExtensions("instance_port_forward")

// visit is a request for a page.
type visit struct {
	instance, service, version, host, path string
	port                                   int
	web                                    string // the version of the newest running instance of the service web
}

// servePages gives all instances pages, and a port for mail. The status 0 closes the port.
func (w *world) servePages(status func(visit) int) {
	visitOf := func(instance string, port int) visit {
		i, _ := w.incus.Instance(instance)
		return visit{instance: instance, service: i.Config[app.KeyService], version: i.Config[app.KeyVersion], port: port}
	}
	w.incus.OnRead = func(instance, path string) []byte {
		if path == "/proc/1/net/tcp6" && status(visitOf(instance, 25)) != 0 {
			return []byte("0: 00000000:0019 00000000:0000 0A\n")
		}
		return nil
	}
	w.incus.OnConnect = func(instance, _ string, port int) (net.Conn, error) {
		v := visitOf(instance, port)
		for _, other := range w.incus.Instances() {
			if other.Running() && other.Config[app.KeyService] == "web" {
				v.web = max(v.web, other.Config[app.KeyVersion])
			}
		}
		if status(v) == 0 {
			return nil, syscall.ECONNREFUSED
		}

		ours, theirs := net.Pipe()
		go func() {
			defer func() { _ = theirs.Close() }()
			input := bufio.NewReader(theirs)
			if first, err := input.Peek(1); err != nil || first[0] != 'G' {
				return
			}
			if r, err := http.ReadRequest(input); err == nil {
				v.host = r.Host
				v.path = r.URL.Path
				fmt.Fprintf(theirs, "HTTP/1.0 %d\r\nContent-Type: text/html\r\n\r\n", status(v))
				fmt.Fprint(theirs, "<style>p { color: red }</style><h1>Oops</h1>\n<p>no &lt;intl&gt;</p>")
			}
		}()
		return ours, nil
	}
}

// when answers some requests with a status, and all others with 200.
func when(status int, applies func(visit) bool) func(visit) int {
	return func(v visit) int {
		if applies(v) {
			return status
		}
		return http.StatusOK
	}
}

func isUpdated(v visit) bool { return v.version == "1.1.0" }

// shopWithPages runs a file, or else shopFile.
func shopWithPages(t *testing.T, file string, status func(visit) int) *shop {
	t.Helper()
	s := newShop(t, withForward)
	s.write("compose.yaml", cmp.Or(file, shopFile))
	s.servePages(status)
	s.mustApply(s.config)
	return s
}

// Variants of shopFile.
var (
	shopWith    = func(keys string) string { return strings.Replace(shopFile, `ports: ["8000:80"]`, keys, 1) }
	frontOfShop = strings.Replace(shopWith(""), "  cron:", "  front: "+frontService+"\n  cron:", 1)
)

const frontService = `{image: "registry.example.net/web:1.0.0", restart: always, ports: ["8000:80"], depends_on: [web]}`

func TestTheNewVersionMustAnswerWhereTheOldOneDid(t *testing.T) {
	t.Parallel()
	const brokenPage = "its page / on port 80 answers 500"
	during := func(first, last int32) func(visit) bool {
		var requests atomic.Int32
		return func(v visit) bool {
			if !isUpdated(v) || v.path == "" {
				return false
			}
			n := requests.Add(1)
			return n >= first && n <= last
		}
	}
	isMail := func(v visit) bool { return isUpdated(v) && v.port == 25 }
	asHost := func(v visit) bool { return isUpdated(v) && v.host == "shop.test" }

	for name, c := range map[string]struct {
		file, next string
		override   values
		status     func(visit) int
		cause      string // of the rollback; empty for none
		warning    string
	}{
		"an error":                    {status: when(500, isUpdated), cause: brokenPage + " Internal Server Error.\nThe page says: Oops no <intl>"},
		"an error while it settles":   {status: when(500, during(2, 1000)), cause: "after it began to serve"},
		"a migration":                 {status: when(503, during(1, 4))},
		"a refusal":                   {status: when(403, isUpdated), warning: "Page has changed"},
		"an exposed port":             {file: shopWith("expose: [80]"), status: when(0, isUpdated), cause: "port 80 was open before"},
		"a port that it has given up": {file: shopWith("expose: [80]"), next: shopWith(""), status: when(0, isUpdated), warning: "Page has changed"},
		"a second port":               {file: shopWith(`ports: ["8000:80", "25:25"]`), status: when(0, isMail), cause: "it doesn't listen on port 25 any more"},
		"the advice for that":         {file: shopWith(`ports: ["8000:80", "25:25"]`), next: shopFile, status: when(0, isMail)},
		"the port of a database":      {file: shopWith(`ports: ["8000:5432"]`), status: when(500, isUpdated)},
		"the user's check":            {override: values{"health": values{"tcp": values{"port": 80}}}, status: when(500, isUpdated)},
		"no check":                    {override: values{"ignore": []any{"healthcheck"}}, status: when(500, isUpdated)},
		"no page check":               {override: values{"page": values{"enabled": false}}, status: when(500, isUpdated)},
		"the user's host":             {override: values{"page": values{"host": "shop.test"}}, status: when(500, asHost), cause: brokenPage},
		"the user's path": {
			override: values{"page": values{"path": "/cart"}}, cause: "page /cart on port 80",
			status: when(500, func(v visit) bool { return isUpdated(v) && v.path == "/cart" }),
		},
		"the labels of Traefik": {
			file:   shopWith("labels: ['traefik.http.routers.a.rule=Host(`shop.test`)', traefik.http.services.a.loadbalancer.server.port=80]"),
			status: when(500, asHost), cause: brokenPage,
		},
		"a closed port in a label": {
			file: shopWith("labels: [traefik.http.services.a.loadbalancer.server.port=80]"), status: when(0, isUpdated), cause: "the port is closed",
		},
		"the labels of Caddy": {
			file: shopWith("labels: {caddy: shop.test, caddy.reverse_proxy: '{{upstreams 80}}'}"), status: when(500, asHost), cause: brokenPage,
		},
		"a page on another port": {
			next: shopWith(`ports: ["8000:3000"]`), status: when(0, func(v visit) bool { return v.port == map[bool]int{true: 80, false: 3000}[isUpdated(v)] }),
		},
		"an error on another port": {
			next: shopWith(`ports: ["8000:3000"]`), status: when(500, func(v visit) bool { return v.port == 3000 }), cause: "port 3000 answers 500",
		},
		"an error in front of it": {
			file: frontOfShop, status: when(502, func(v visit) bool { return v.web == "1.1.0" }), cause: "could not get the page of shop-front",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := shopWithPages(t, c.file, c.status)
				s.write("compose.yaml", cmp.Or(c.next, c.file, shopFile))
				config := s.tag("1.1.0")
				if c.override != nil {
					config = overriding(s.tag("1.1.0"), "web", c.override)
				}

				said := s.apply(config)
				if c.cause != "" {
					says(t, said, "Rolled back", c.cause, "page = { enabled = false }")
					s.holds("1.0.0")
					if again := texts(s.plan(config).diagnostics); strings.Contains(again, "Restore point available") {
						t.Errorf("the plan of another try advises the failed data:\n%s", again)
					}
					return
				}
				s.mustNot("update", said)
				s.holds("1.0.0 1.1.0")
				s.mustBeSettled(config)
				if got := regexp.MustCompile(`Page [a-z ]*[a-z]`).FindString(texts(said)); got != c.warning {
					t.Errorf("want the warning %q:\n%s", c.warning, texts(said))
				}
				if advice := regexp.MustCompile(`restore_point = "(.*?)"`).FindStringSubmatch(texts(said)); c.warning != "" {
					s.mustApply(with(s.config, "restore_point", advice[1]))
					s.holds("1.0.0 1.0.0")
				}
			})
		})
	}
}

func TestTheYardstickOutlastsTheOldInstance(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*shop){
		"stopped":   func(s *shop) { s.mustApply(with(s.config, "running", false)) },
		"killed":    func(s *shop) { s.killedAtFirst("/volumes/.*/snapshots", s.tag("1.1.0")) },
		"destroyed": func(s *shop) { s.mustNot("destroy", s.destroy()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := shopWithPages(t, frontOfShop, when(502, func(v visit) bool { return v.web != "1.0.0" }))
				s.configure(values{"lock_timeout": "2m"})
				end(s)
				if !s.state.IsNull() {
					s.mustNot("refresh", s.refresh())
				}

				mentions(t, s.apply(s.tag("1.1.0")), "ERROR", "answers 502")
				s.holds("1.0.0")
			})
		})
	}
}

func TestAKilledUpdateWithABrokenPageNeverSucceeds(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *shop { return shopWithPages(t, "", when(500, isUpdated)) }
	afterEachWrite(t, 29, setUp, func(s *shop, write int) (over bool) {
		killed := s.killedAt(write, s.tag("1.1.0"))
		s.mustNot("refresh", s.refresh())
		says(s.t, s.apply(s.tag("1.1.0")), "Rolled back", "answers 500")
		s.holds("1.0.0")
		return !killed
	})
}

func TestPagesJudgeEachKindOfRollout(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]func(*testing.T){
		"a rehearsal": func(t *testing.T) {
			s := shopWithPages(t, "", when(500, isUpdated))
			config := with(s.tag("1.1.0"), "rollout", values{"rehearse": true, "healthy_deadline": "20s"})
			says(t, s.apply(config), "Rehearsal failed", "answers 500", "never stopped")
		},
		"a drill": func(t *testing.T) {
			s := shopWithPages(t, "", when(500, func(v visit) bool { return v.instance != "shop-web" }))
			o := s.runningOffsite(backuptest.NewRepository())
			config := backedUp(s.config, "drill_every", "30d")
			s.mustApply(config)
			s.must(o.night())
			s.mustNot("refresh", s.refresh())
			says(t, s.apply(config), "Drill failed", "answers 500")
		},
		"a doubt in a drill": func(t *testing.T) {
			s := shopWithPages(t, "", when(403, func(v visit) bool { return v.instance != "shop-web" }))
			o := s.runningOffsite(backuptest.NewRepository())
			config := backedUp(s.config, "drill_every", "30d")
			s.mustApply(config)
			s.must(o.night())
			s.mustNot("refresh", s.refresh())
			warns(t, s.apply(config), "Page has changed", "may lack data", "shop-web: its page / on port 80 answers 403")
		},
		"a rolling update": func(t *testing.T) {
			const web = `{image: "registry.example.net/web:${TAG:-1.0.0}", restart: always, deploy: {replicas: 2, update_config: {order: start-first}}}`
			s := shopWithPages(t, "services: {web: "+web+", front: "+frontService+"}", when(502, func(v visit) bool { return v.web == "1.1.0" }))
			s.plan(s.tag("1.1.0")).expect(t, "rollout_plan.strategy", "rolling")
			says(t, s.apply(s.tag("1.1.0")), "Rolled back", "shop-front", "answers 502")
			s.mustBeSettled(s.config)
		},
		"a service that doesn't connect again": func(t *testing.T) {
			s := shopWithPages(t, frontOfShop, func(visit) int { return 200 })
			before, _ := s.incus.Instance("shop-front")
			time.Sleep(time.Second)
			s.servePages(when(502, func(v visit) bool {
				now, _ := s.incus.Instance("shop-front")
				return v.web == "1.1.0" && now.LastUsedAt.Equal(before.LastUsedAt)
			}))
			s.mustApply(s.tag("1.1.0"))
			s.holds("1.0.0 1.1.0")
		},
		"a repair beside a page that has broken since": func(t *testing.T) {
			s := shopWithPages(t, "", func(visit) int { return 200 })
			s.servePages(func(visit) int { return 500 })
			s.setStatus("shop-cron", "Stopped")
			s.mustNot("refresh", s.refresh())
			warns(t, s.apply(s.tag("1.1.0")), "Page not checked", "answers 500")
			s.holds("1.0.0 1.1.0")
		},
		"an App behind a site": func(t *testing.T) {
			w := newWorld(t, withForward)
			w.servePages(when(500, func(v visit) bool { return isUpdated(v) && v.host == "web.test" }))
			r := w.app()
			config := values{"name": "web", "type": "generic-stateless", "image": "web/1.0.0", "replicas": "1", "rollout": values{"healthy_deadline": "20s"}}
			r.mustApply(config)
			w.app().mustApply(values{
				"name": "door", "type": "caddy", "image": "web/1.0.0", "replicas": "1", "upstreams": values{"web": values{"app": "web"}},
				"params": values{"sites": values{"web.test": values{"upstream": "web", "port": 3000}}},
			})

			config["image"] = "web/1.1.0"
			says(t, r.apply(config), "Rolled back", "port 3000 answers 500", "set health")
			r.mustApply(with(config, "health", values{"tcp": values{"port": 3000}}))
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
volumes: {db: , media: , queue: }`, func(visit) int { return 200 })

		said := s.plan(s.tag("1.1.0")).diagnostics
		mentions(t, said, "- web: it keeps running", "- front: its page / on port 80 still works (now 200)",
			"- wiki: it listens on port 80, and its page / on port 80 still works", "- broker: it listens on port 1883")
		warns(t, said, "No health check", `"shop": broker: the update can change data`, `overrides = { "broker" = { health = { exec = { command = [`)

		checked := overriding(s.tag("1.1.0"), "broker", values{"health": values{"exec": values{"command": []any{"healthy"}}}})
		if said := texts(s.plan(checked).diagnostics); strings.Contains(said, "No health check") {
			t.Errorf("the advice doesn't end the warning:\n%s", said)
		}

		s.servePages(when(400, func(v visit) bool { return v.service == "wiki" && v.host != "wiki.test" }))
		warns(t, s.plan(checked).diagnostics, "No health check", `overrides = { "wiki" = { page = { host =`)
		named := overriding(s.tag("1.1.0"), "wiki", values{"page": values{"host": "wiki.test", "path": "/main"}})
		warns(t, s.plan(named).diagnostics, "No health check", `"shop": broker: the update`)

		warns(t, s.plan(overriding(s.config, "broker", values{"page": values{"path": "/"}})).diagnostics, "Page not checked", "broker")
		for _, bad := range []values{{"path": "login"}, {"path": "/a\r\nb"}, {"path": "/%"}, {"host": "https://shop.test"}, {"host": "a b"}} {
			says(t, s.plan(overriding(s.config, "wiki", values{"page": bad})).diagnostics, "Invalid health check", "page.")
		}
	})
}

// requests counts the requests for pages.
type requests struct{ all, open, overlapping atomic.Int32 }

// serve returns pages that take some time for their answer.
func (r *requests) serve(status int, takes func(visit) time.Duration) func(visit) int {
	return func(v visit) int {
		if v.path == "" {
			return status
		}

		r.all.Add(1)
		if r.open.Add(1) > 1 && v.web == "1.1.0" {
			r.overlapping.Add(1)
		}
		time.Sleep(takes(v))
		r.open.Add(-1)
		return status
	}
}

func atOnce(visit) time.Duration { return 0 }

func TestAStackGetsOneRequestAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var (
			sent       requests
			isMigrated atomic.Bool
		)
		migrates := func(v visit) time.Duration {
			if v.web == "1.1.0" && !isMigrated.Swap(true) {
				return 70 * time.Second
			}
			return time.Millisecond
		}
		file := strings.Replace(shopWith("expose: [80, 8080]"), "  cron:", "  front: "+frontService+"\n  cron:", 1)
		s := shopWithPages(t, file, sent.serve(200, migrates))

		s.mustApply(s.tag("1.1.0"))
		s.holds("1.0.0 1.1.0")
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
				s.plan(s.tag("1.1.0"))
				s.mustApply(s.tag("1.1.0"))
				if got := sent.all.Swap(0); want.update > 0 && got != want.update {
					t.Errorf("the update has sent %d requests, want %d", got, want.update)
				}

				time.Sleep(time.Until(s.clock.Now()))
				s.runningOffsite(backuptest.NewRepository())
				ear := &listener{world: s.world}
				s.agents.Receivers = ear
				s.monitor().mustApply(homeMonitor)
				if reports := ear.listen(55 * time.Minute); len(reports) > 0 || sent.all.Load() != want.hour {
					t.Errorf("the monitor has sent %d requests, want %d. It reports %q", sent.all.Load(), want.hour, reports)
				}
			})
		})
	}
}
