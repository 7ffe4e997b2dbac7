package provider_test

import (
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

func variables(n, size int) values {
	return entries(n, "V%d", func(int) any { return strings.Repeat("x", size) })
}

func TestArgumentsBeyondALimitAreRefusedWithoutTheServer(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../templates/guides/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, one := range map[string]struct {
		changes      values
		said, stated string
	}{
		"one large file": {values{"files": values{"/big": values{"content": strings.Repeat("x", 86<<20)}}}, "limit is 85 MiB", "85 MiB"},
		"many files":     {values{"files": entries(20_001, "/%d", func(int) any { return values{"content": ""} })}, "20001 files", "20,000"},
		"many variables": {values{"environment": variables(40_000, 5)}, "limit is 950 KiB", "950 KiB"},
		"a long value":   {values{"environment": variables(1, 128<<10)}, "The variable V0 has 131075 bytes", "128 KiB"},
		"escaped text":   {values{"config": values{"user.note": strings.Repeat("\"\n", 250<<10)}}, "limit is 950 KiB", "950 KiB"},
		"two arguments":  {values{"environment": variables(5, 100<<10), "config": values{"user.note": strings.Repeat("x", 500<<10)}}, "950 KiB", "950 KiB"},
		"an override":    {values{"overrides": values{"1": values{"environment": variables(10, 100<<10)}}}, "limit is 950 KiB", "950 KiB"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			says(t, w.app().planOnce(web(one.changes)).diagnostics, "Limit exceeded", one.said)
			if n := len(w.incus.Requests()); n > 0 {
				t.Errorf("the plan sent %d requests", n)
			}
			if !strings.Contains(string(page), one.stated) {
				t.Errorf("the guide doesn't state the limit of %s", one.stated)
			}
		})
	}
	says(t, newWorld(t).machine().planOnce(nas(values{"environment": variables(10, 100<<10)})).diagnostics, "Limit exceeded", "950 KiB")
}

func TestLargeAppsKeepWorking(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	within, beyond := web(values{"replicas": 1, "environment": variables(9, 100<<10)}), web(values{"replicas": 1, "environment": variables(10, 100<<10)})
	r.mustApply(within)
	says(t, r.planOnce(beyond).diagnostics, "Limit exceeded")

	// An earlier release has accepted more.
	planned := r.planOnce(web(within, values{"environment": variables(1, 1)}))
	planned.config = r.encode(r.ty(), beyond)
	attributes := fields(planned.planned)
	attributes["environment"] = fields(planned.config)["environment"]
	planned.planned = tftypes.NewValue(r.ty(), attributes)
	w.mustNot("apply", r.carryOut(planned))
	r.mustBeSettled(beyond)
	warns(t, r.validate(beyond), "Limit exceeded")
	says(t, r.validate(web(beyond, values{"rollout": values{"settle_time": "soon"}})), "Invalid duration")
	w.mustNot("destroy", r.destroy())
}
