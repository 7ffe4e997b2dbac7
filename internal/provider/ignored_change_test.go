package provider_test

import (
	"testing"
	"testing/synctest"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// For arguments in ignore_changes, Terraform sends the old values when it plans, but the configured values when it applies.
func TestApplyRespectsIgnoreChanges(t *testing.T) {
	t.Parallel()
	for name, ignored := range map[string]Values{
		"replicas": {"replicas": 1},
		"image":    {"image": "web/1.1.0"},
		"limits":   {"limits": Values{"memory": "64MiB"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, r := served(t)
				changed := Web(Values{"description": "changed"})
				c := r.Plan(changed)
				c.Config = r.Encode(r.Ty(), Web(Values{"description": "changed"}, ignored))
				r.MustNot("apply", r.CarryOut(c))
				r.MustBeSettled(changed)
			})
		})
	}
}
