package provider_test

import (
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func variables(n, size int) Values {
	return entries(n, "V%d", func(int) any { return strings.Repeat("x", size) })
}

func TestArgumentsBeyondALimitAreRefusedWithoutTheServer(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../templates/guides/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, one := range map[string]struct {
		changes      Values
		said, stated string
	}{
		"one large file": {Values{"files": Values{"/big": Values{"content": strings.Repeat("x", 86<<20)}}}, "limit is 85 MiB", "85 MiB"},
		"many files":     {Values{"files": entries(20_001, "/%d", func(int) any { return Values{"content": ""} })}, "20001 files", "20,000"},
		"many variables": {Values{"environment": variables(40_000, 5)}, "limit is 950 KiB", "950 KiB"},
		"a long value":   {Values{"environment": variables(1, 128<<10)}, "The variable V0 has 131075 bytes", "128 KiB"},
		"escaped text":   {Values{"config": Values{"user.note": strings.Repeat("\"\n", 250<<10)}}, "limit is 950 KiB", "950 KiB"},
		"two arguments":  {Values{"environment": variables(5, 100<<10), "config": Values{"user.note": strings.Repeat("x", 500<<10)}}, "950 KiB", "950 KiB"},
		"an override":    {Values{"overrides": Values{"1": Values{"environment": variables(10, 100<<10)}}}, "limit is 950 KiB", "950 KiB"},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			Says(t, w.App().PlanOnce(Web(one.changes)).Diagnostics, "Limit exceeded", one.said)
			if n := len(w.Incus.Requests()); n > 0 {
				t.Errorf("the plan sent %d requests", n)
			}
			if !strings.Contains(string(page), one.stated) {
				t.Errorf("the guide doesn't state the limit of %s", one.stated)
			}
		})
	}
	Says(t, NewWorld(t).Machine().PlanOnce(Nas(Values{"environment": variables(10, 100<<10)})).Diagnostics, "Limit exceeded", "950 KiB")
}

func TestLargeAppsKeepWorking(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	within, beyond := Web(Values{"replicas": 1, "environment": variables(9, 100<<10)}), Web(Values{"replicas": 1, "environment": variables(10, 100<<10)})
	r.MustApply(within)
	Says(t, r.PlanOnce(beyond).Diagnostics, "Limit exceeded")

	// An earlier release has accepted more.
	planned := r.PlanOnce(Web(within, Values{"environment": variables(1, 1)}))
	planned.Config = r.Encode(r.Ty(), beyond)
	attributes := Fields(planned.Planned)
	attributes["environment"] = Fields(planned.Config)["environment"]
	planned.Planned = tftypes.NewValue(r.Ty(), attributes)
	w.MustNot("apply", r.CarryOut(planned))
	r.MustBeSettled(beyond)
	Warns(t, r.Validate(beyond), "Limit exceeded")
	Says(t, r.Validate(Web(beyond, Values{"rollout": Values{"settle_time": "soon"}})), "Invalid duration")
	w.MustNot("destroy", r.Destroy())
}
