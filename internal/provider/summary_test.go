package provider_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestEachPlanOfAnAppSaysWhatItIs(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	w.Incus.AddImage("web/1.2.0", "1.2.0")
	const same = "#2: 1.0.0 (same version), "
	for want, edit := range map[string]Values{
		same + "blue-green, no downtime; changed: environment.ZONE": {"environment": Values{"LOG": "info", "ZONE": "a"}},
		same + "blue-green, no downtime; changed: file /etc/a.conf": {"files": Values{"/etc/a.conf": Values{"content": "a"}}},
		same + "in-place, no downtime; changed: limits.memory":      {"limits": Values{"memory": "1GiB"}},
		same + "remove replica 1, no downtime; changed: replicas":   {"replicas": 1},
		same + "add replica 2, no downtime; changed: replicas":      {"replicas": 3},
		same + "none, no downtime; changed: timeouts":               {"timeouts": Values{"create": "3m"}},

		"#2: stop, down while running = false": {"running": false},
		"?":                                    {"endpoint": Later{}},
	} {
		r.Plan(Web(edit)).Expect(t, "rollout_plan.summary", want)
	}

	r.MustApply(Web(Values{"image": "web/1.1.0"}))
	r.Plan(Web(Values{"image": "web/1.2.0"})).Expect(t, "rollout_plan.summary", "#3: 1.1.0 → 1.2.0 (minor), blue-green, no downtime; changed: image")

	machine := w.Machine()
	machine.MustApply(Disposable(Nas()))
	c := machine.Plan(Disposable(Nas(Values{"image": "web/1.1.0"})))
	c.Expect(t, "rollout_plan.summary", "#2: 1.0.0 → 1.1.0 (minor), blue-green, with downtime; changed: image")

	w.Edit("nas", func(i *incus.Instance) { i.Status = incus.StatusStopped })
	w.MustNot("refresh", machine.Refresh())
	machine.Plan(Disposable(Nas(Values{"description": "a"}))).Expect(t, "rollout_plan.summary", same+"in-place, no downtime; changed: description; not running")
}

func TestEachPlanOfAStackSaysWhatItIs(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "[media:/media]", "[media:/media, ./site.conf:/etc/default.conf, ./pages:/pages]", 1))
	for _, name := range []string{"site.conf", "pages/a.html", "pages/b.html"} {
		s.Write(name, "old")
	}
	s.MustApply(s.Config)

	s.Plan(s.Tag("1.1.0")).Expect(t, "rollout_plan.summary",
		"#2: replace cron, web 1.0.0 → 1.1.0 (minor); recreate, with downtime; changed: image, variables.TAG")
	c := s.Plan(With(s.Config, "backup", Values{"to": "default/offsite"}))
	s.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.summary", "#2: update cron, db, web in place; in-place, no downtime; changed: backup")
	c.Expect(t, "rollout_plan.services.db", "update in place: backup")

	s.Write("site.conf", "new")
	s.Write("pages/b.html", "new")
	got := At(s.Plan(s.Config).Planned, "rollout_plan.summary")
	if !regexp.MustCompile(`changed: file \S*pages/b.html, file \S*site.conf$`).MatchString(got) {
		t.Errorf("after an edit of two files, the summary is %q", got)
	}
}
