package provider_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-log/tflogtest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// carriesOutQuietly fails unless an apply has no diagnostic, and a line in its log.
func (r *testResource) carriesOutQuietly(c change, line string) {
	r.t.Helper()
	var log bytes.Buffer
	hasTitles(r.t, r.carryOutIn(tflogtest.RootLogger(r.t.Context(), &log), c))
	if !strings.Contains(log.String(), line) {
		r.t.Errorf("the log lacks %q:\n%s", line, &log)
	}
}

// hasTitles fails unless there is one diagnostic for each part of a title, and no other.
func hasTitles(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	if len(diagnostics) != len(parts) {
		t.Errorf("want only %q, but:\n%s", parts, texts(diagnostics))
	}
	mentions(t, diagnostics, parts...)
}

func TestARoutineUpdateOfAStackHasOneWarning(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "/cron.sh\n", "/cron.sh\n    healthcheck: {test: [CMD, healthy]}\n", 1))
	s.mustApply(s.config)
	for _, tag := range []string{"1.1.0", "1.0.0", "1.1.0"} {
		s.mustNot("refresh", s.refresh())
		c := s.plan(s.tag(tag))
		if tag == "1.1.0" { // a return to an earlier image is no routine
			mentions(t, c.diagnostics, "will be down for")
			for _, d := range c.diagnostics {
				if !strings.Contains(d.Summary, "will be down for") && !strings.HasPrefix(d.Summary, "Restore point available") {
					t.Errorf("the update warns with %s: %s", d.Summary, d.Detail)
				}
			}
		}
		if summary := at(c.planned, "rollout_plan.summary"); !strings.Contains(summary, "replace cron, web") || summary == at(s.state, "rollout_plan.summary") {
			t.Errorf("the plan doesn't show the summary %q", summary)
		}
		s.carriesOutQuietly(c, "")
	}
}

func TestANoteIsShownWhenItBeginsToApplyToAService(t *testing.T) {
	s := newShop(t)
	const first, second = "    entrypoint: /cron.sh\n", "    depends_on: [db]\n"
	const key = "    oom_kill_disable: true\n"
	s.write("compose.yaml", strings.Replace(shopFile, first, first+key, 1))
	mentions(t, s.plan(s.config).diagnostics, "oom_kill_disable", "No health check")
	s.mustApply(s.config)
	hasTitles(t, s.plan(s.config).diagnostics)
	hasTitles(t, s.plan(s.tag("1.1.0")).diagnostics, "No health check", "will be down for") // cron can change data

	s.write("compose.yaml", strings.NewReplacer(first, first+key, second, second+key).Replace(shopFile))
	for range 2 { // a plan alone doesn't count as seen
		warns(t, s.plan(s.tag("1.1.0")).diagnostics, "web", "oom_kill_disable")
	}
	s.mustApply(s.tag("1.1.0"))
	hasTitles(t, s.plan(s.tag("1.1.0")).diagnostics)

	t.Setenv("HOMELABOPS_REPEAT_NOTES", "true")
	s.configure(values{})
	mentions(t, s.plan(s.tag("1.1.0")).diagnostics, "oom_kill_disable")
}

// crashes lets an instance look as if it had printed a text and exited three times, just now.
func (w *world) crashes(name, text string) {
	w.t.Helper()
	now := w.clock.Now()
	w.edit(name, func(i *incus.Instance) {
		i.LastUsedAt = now
		i.Config[app.KeyStarted] = strconv.FormatInt(now.Unix()-60, 10)
	})
	data, _ := w.incus.ReadMounted(name, "/.launcher-logs")
	for n := range int64(3) {
		data = data.With(map[string]string{fmt.Sprint("/", now.Unix()-n, launcher.RunSuffix(0, "1.0.0")): text})
	}
	if !w.incus.WriteMounted(name, "/.launcher-logs", data) {
		w.t.Fatalf("%s has no log", name)
	}
}

// A write to a container whose program exits blocks Incus, and many bad releases exit at once.
func TestTheStartOfANewInstanceIsRecordedWithItsPromotion(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.mustApply(s.config)
	s.mustApply(s.tag("1.1.0"))

	web, _ := s.incus.Instance("shop-web")
	if got, want := web.Config[app.KeyStarted], fmt.Sprint(web.LastUsedAt.Unix()); got != want {
		t.Errorf("the recorded start is %q, want %s", got, want)
	}
	for _, request := range s.incus.Requests() {
		records := request.Method == http.MethodPatch && bytes.Contains(request.Body, []byte(`"`+app.KeyStarted+`"`))
		promotes := bytes.Contains(request.Body, []byte(app.KeyPhase))
		if records && !promotes && strings.HasSuffix(request.Path, "/shop-web") {
			t.Errorf("a write of its own records the start: %s", request.Body)
		}
	}
}

func TestAPlanWarnsOfCrashesWithoutSecrets(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	secrets := values{"secrets_wo": values{"PASSWORD": "canary"}, "secrets_wo_version": 1}
	image := values{"image": "registry.example.net/web:1.0.0"}
	for name, c := range map[string]struct {
		*testResource
		config values
	}{
		"shop-web": {s.testResource, with(with(s.config, "secrets_wo", secrets["secrets_wo"]), "secrets_wo_version", 1)},
		"web":      {s.app(), keeper(image, secrets)},
		"nas":      {s.machine(), nas(image, probed, values{"environment": values{"PASSWORD": "canary"}})},
	} {
		c.mustApply(c.config)
		c.mustNot("refresh", c.refresh())
		before := string(c.private)
		s.edit(name, func(i *incus.Instance) { i.LastUsedAt = s.clock.Now().Add(time.Minute) })
		c.mustNot("refresh", c.refresh())
		if string(c.private) != before {
			t.Errorf("one restart of %s changes the state, which `plan -refresh-only` reports as drift", name)
		}
		s.crashes(name, "panic: wrong password canary\r\n")
		c.mustNot("refresh", c.refresh())
		said := c.plan(c.config).diagnostics
		warns(t, said, "Keeps crashing", name+" was restarted at least 3 times", "panic: wrong password ${PASSWORD}")
		if strings.Contains(texts(said), "canary") {
			t.Errorf("the warning has the secret:\n%s", texts(said))
		}

		s.edit(name, func(i *incus.Instance) { i.Status = incus.StatusStopped }) // as between two runs
		c.mustNot("refresh", c.refresh())
		warns(t, c.plan(c.config).diagnostics, "Keeps crashing", "panic: wrong password ${PASSWORD}")

		s.edit(name, func(i *incus.Instance) { i.Status = incus.StatusRunning })
		s.pass(10 * time.Minute)
		c.mustNot("refresh", c.refresh())
		hasTitles(t, c.plan(c.config).diagnostics)
	}
}
