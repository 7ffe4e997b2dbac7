package provider_test

import (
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
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back")
	named("destroy", s.destroy())
}
