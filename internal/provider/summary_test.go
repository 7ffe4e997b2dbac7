package provider_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestEachPlanOfAnAppSaysWhatItIs(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	w.incus.AddImage("web/1.2.0", "1.2.0")
	const same = "#2: 1.0.0 (same version), "
	for want, edit := range map[string]values{
		same + "blue-green, no downtime; changed: environment.ZONE": {"environment": values{"LOG": "info", "ZONE": "a"}},
		same + "blue-green, no downtime; changed: file /etc/a.conf": {"files": values{"/etc/a.conf": values{"content": "a"}}},
		same + "in-place, no downtime; changed: limits.memory":      {"limits": values{"memory": "1GiB"}},
		same + "in-place, no downtime; changed: replicas":           {"replicas": 1},
		same + "none, no downtime; changed: timeouts":               {"timeouts": values{"create": "3m"}},

		"#2: stop, down while running = false": {"running": false},
		"?":                                    {"endpoint": later{}},
	} {
		r.plan(web(edit)).expect(t, "rollout_plan.summary", want)
	}

	r.mustApply(web(values{"image": "web/1.1.0"}))
	r.plan(web(values{"image": "web/1.2.0"})).expect(t, "rollout_plan.summary", "#3: 1.1.0 → 1.2.0 (minor), blue-green, no downtime; changed: image")

	machine := w.machine()
	machine.mustApply(nas())
	c := machine.plan(nas(values{"image": "web/1.1.0"}))
	c.expect(t, "rollout_plan.summary", "#2: 1.0.0 → 1.1.0 (minor), blue-green, down for a few seconds; changed: image")
	c.expect(t, "rollout_plan.steps", "[replace nas]")

	w.edit("nas", func(i *incus.Instance) { i.Status = incus.StatusStopped })
	w.mustNot("refresh", machine.refresh())
	machine.plan(nas(values{"description": "a"})).expect(t, "rollout_plan.summary", same+"in-place, no downtime; changed: description; not running")
}

func TestEachPlanOfAStackSaysWhatItIs(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "[media:/media]", "[media:/media, ./site.conf:/etc/default.conf, ./pages:/pages]", 1))
	for _, name := range []string{"site.conf", "pages/a.html", "pages/b.html"} {
		s.write(name, "old")
	}
	s.mustApply(s.config)

	s.plan(s.tag("1.1.0")).expect(t, "rollout_plan.summary",
		"#2: replace cron, web 1.0.0 → 1.1.0 (minor); recreate, with downtime; changed: image, variables.TAG")
	c := s.plan(with(s.config, "backup", values{"to": "default/offsite"}))
	s.mustNot("plan", c.diagnostics)
	c.expect(t, "rollout_plan.summary", "#2: update cron, db, web in place; in-place, no downtime; changed: backup")
	c.expect(t, "rollout_plan.services.db", "update in place: backup")

	s.write("site.conf", "new")
	s.write("pages/b.html", "new")
	got := at(s.plan(s.config).planned, "rollout_plan.summary")
	if !regexp.MustCompile(`changed: file \S*pages/b.html, file \S*site.conf$`).MatchString(got) {
		t.Errorf("after an edit of two files, the summary is %q", got)
	}
}
