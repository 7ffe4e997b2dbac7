package provider_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestARoutineUpdateOfAStackHasOneWarning(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "/cron.sh\n", "/cron.sh\n    healthcheck: {test: [CMD, healthy]}\n", 1))
	s.MustApply(s.Config)
	for _, tag := range []string{"1.1.0", "1.0.0", "1.1.0"} {
		s.MustNot("refresh", s.Refresh())
		c := s.Plan(s.Tag(tag))
		if tag == "1.1.0" { // a return to an earlier image is no routine
			Mentions(t, c.Diagnostics, "will be down for")
			for _, d := range c.Diagnostics {
				if !strings.Contains(d.Summary, "will be down for") && !strings.HasPrefix(d.Summary, "Restore point available") {
					t.Errorf("the update warns with %s: %s", d.Summary, d.Detail)
				}
			}
		}
		if summary := At(c.Planned, "rollout_plan.summary"); !strings.Contains(summary, "replace cron, web") || summary == At(s.State, "rollout_plan.summary") {
			t.Errorf("the plan doesn't show the summary %q", summary)
		}
		s.CarriesOutQuietly(c, "")
	}
}

func TestANoteIsShownWhenItBeginsToApplyToAService(t *testing.T) {
	s := NewShop(t)
	const first, second = "    entrypoint: /cron.sh\n", "    depends_on: [db]\n"
	const key = "    oom_kill_disable: true\n"
	s.Write("compose.yaml", strings.Replace(ShopFile, first, first+key, 1))
	Mentions(t, s.Plan(s.Config).Diagnostics, "oom_kill_disable", "No health check")
	s.MustApply(s.Config)
	HasTitles(t, s.Plan(s.Config).Diagnostics)
	HasTitles(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "No health check", "will be down for") // cron can change data

	s.Write("compose.yaml", strings.NewReplacer(first, first+key, second, second+key).Replace(ShopFile))
	for range 2 { // a plan alone doesn't count as seen
		Warns(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "web", "oom_kill_disable")
	}
	s.MustApply(s.Tag("1.1.0"))
	HasTitles(t, s.Plan(s.Tag("1.1.0")).Diagnostics)

	t.Setenv("HOMELABOPS_REPEAT_NOTES", "true")
	s.Configure(Values{})
	Mentions(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "oom_kill_disable")
}

// A write to a container whose program exits blocks Incus, and many bad releases exit at once.
func TestTheStartOfANewInstanceIsRecordedWithItsPromotion(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.MustApply(s.Config)
	s.MustApply(s.Tag("1.1.0"))

	web, _ := s.Incus.Instance("shop-web")
	if got, want := web.Config[app.KeyStarted], fmt.Sprint(web.LastUsedAt.Unix()); got != want {
		t.Errorf("the recorded start is %q, want %s", got, want)
	}
	for _, request := range s.Incus.Requests() {
		records := request.Method == http.MethodPatch && bytes.Contains(request.Body, []byte(`"`+app.KeyStarted+`"`))
		promotes := bytes.Contains(request.Body, []byte(app.KeyPhase))
		if records && !promotes && strings.HasSuffix(request.Path, "/shop-web") {
			t.Errorf("a write of its own records the start: %s", request.Body)
		}
	}
}

func TestAPlanWarnsOfCrashesWithoutSecrets(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	secrets := Values{"secrets_wo": Values{"PASSWORD": "canary"}, "secrets_wo_version": 1}
	image := Values{"image": "registry.example.net/web:1.0.0"}
	for name, c := range map[string]struct {
		*TestResource
		config Values
	}{
		"shop-web": {s.TestResource, With(With(s.Config, "secrets_wo", secrets["secrets_wo"]), "secrets_wo_version", 1)},
		"web":      {s.App(), Keeper(image, secrets)},
		"nas":      {s.Machine(), Nas(image, Probed, Values{"environment": Values{"PASSWORD": "canary"}})},
	} {
		c.MustApply(c.config)
		c.MustNot("refresh", c.Refresh())
		before := string(c.Private)
		s.Edit(name, func(i *incus.Instance) { i.LastUsedAt = s.Clock.Now().Add(time.Minute) })
		c.MustNot("refresh", c.Refresh())
		if string(c.Private) != before {
			t.Errorf("one restart of %s changes the state, which `plan -refresh-only` reports as drift", name)
		}
		s.Crashes(name, "panic: wrong password canary\r\n")
		c.MustNot("refresh", c.Refresh())
		said := c.Plan(c.config).Diagnostics
		Warns(t, said, "Keeps crashing", name+" was restarted at least 3 times", "panic: wrong password ${PASSWORD}")
		if strings.Contains(Texts(said), "canary") {
			t.Errorf("the warning has the secret:\n%s", Texts(said))
		}

		s.Edit(name, func(i *incus.Instance) { i.Status = incus.StatusStopped }) // as between two runs
		c.MustNot("refresh", c.Refresh())
		Warns(t, c.Plan(c.config).Diagnostics, "Keeps crashing", "panic: wrong password ${PASSWORD}")

		s.Edit(name, func(i *incus.Instance) { i.Status = incus.StatusRunning })
		s.Pass(10 * time.Minute)
		c.MustNot("refresh", c.Refresh())
		HasTitles(t, c.Plan(c.config).Diagnostics)
	}
}
