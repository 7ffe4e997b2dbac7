package provider_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

func TestTitlesOfWarningsNameTheirStackOnce(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	named := func(step string, diagnostics []*tfprotov6.Diagnostic) {
		t.Helper()
		if len(diagnostics) == 0 {
			t.Errorf("%s: no warning", step)
		}
		for _, d := range diagnostics {
			if d.Severity != tfprotov6.DiagnosticSeverityWarning || strings.Count(d.Summary, `"shop"`) != 1 {
				t.Errorf("%s: %s has the title %q", step, d.Severity, d.Summary)
			}
		}
	}
	named("first plan", s.plan(s.config).diagnostics)
	s.mustApply(s.config)
	named("plan with downtime", s.plan(s.tag("1.1.0")).diagnostics)
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
	destroyed := s.destroy()
	named("destroy", destroyed)
	warns(t, destroyed, `(destroy of stack "shop")`) // the creation that follows in a replacement may give the same title
}

// The CLI shows only the first warning of each title.
func TestNoTwoWarningsOfARunHaveTheSameTitle(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var run []*tfprotov6.Diagnostic
	for name, r := range map[string]*testResource{"one": w.app(), "two": w.app(), "three": w.machine()} {
		config := keeper(allowed, values{"name": name})
		if r.kind == machineType {
			config = nas(withData, probed, values{"name": name})
		}
		r.mustApply(config)
		r.mustApply(with(config, "image", "web/1.1.0"))
		c := r.plan(with(with(config, "image", "web/1.1.0"), "rollout", values{"allow_downtime": true, "keep_snapshots": 0}))
		warns(t, c.diagnostics, willPrune, `"`+name+`")`, name+"-g0-1.0.0")
		run = slices.Concat(run, c.diagnostics, r.carryOut(c), r.destroy())
	}
	titles := map[string]bool{}
	for _, d := range run {
		if titles[d.Summary] {
			t.Errorf("the title %q is repeated in:\n%s", d.Summary, texts(run))
		}
		titles[d.Summary] = true
	}
}
