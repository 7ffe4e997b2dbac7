package provider_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestTitlesOfWarningsNameTheirStackOnce(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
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
	named("first plan", s.Plan(s.Config).Diagnostics)
	s.MustApply(s.Config)
	named("plan with downtime", s.Plan(s.Tag("1.1.0")).Diagnostics)
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
	destroyed := s.Destroy()
	named("destroy", destroyed)
	Warns(t, destroyed, `(destroy of stack "shop")`) // the creation that follows in a replacement may give the same title
}

// The CLI shows only the first warning of each title.
func TestNoTwoWarningsOfARunHaveTheSameTitle(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	var run []*tfprotov6.Diagnostic
	for name, r := range map[string]*TestResource{"one": w.App(), "two": w.App(), "three": w.Machine()} {
		config := Keeper(Allowed, Values{"name": name})
		if r.Kind == MachineType {
			config = Disposable(Nas(WithData, Probed, Values{"name": name}))
		}
		r.MustApply(config)
		r.MustApply(With(config, "image", "web/1.1.0"))
		c := r.Plan(With(With(config, "image", "web/1.1.0"), "rollout", Values{"allow_downtime": true, "keep_snapshots": 0}))
		Warns(t, c.Diagnostics, WillPrune, `"`+name+`")`, name+"-g0-1.0.0")
		run = slices.Concat(run, c.Diagnostics, r.CarryOut(c), r.Destroy())
	}
	titles := map[string]bool{}
	for _, d := range run {
		if titles[d.Summary] {
			t.Errorf("the title %q is repeated in:\n%s", d.Summary, Texts(run))
		}
		titles[d.Summary] = true
	}
}
