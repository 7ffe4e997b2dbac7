//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

// linked returns an App with a volume and more arguments.
func linked(name, image, more string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = "generic-stateful"
  image    = %[2]q
  replicas = 1
  volumes  = { data = { path = "/data", retain = false } }
  health   = { exec = { command = ["true"] }, interval = "500ms" }
  rollout  = { min_healthy_time = "0s", settle_time = "0s" }
  %[3]s
}
`, name, image, more)
}

// TestLabUpstreamsAndLimits plans a cycle of upstreams, and deploys and updates an App whose variables are at their limits.
func TestLabUpstreamsAndLimits(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	run := s.cli()
	const usesA, usesB = `upstreams = { a = { app = "a" } }`, `upstreams = { b = { app = "b" } }`
	large := fmt.Sprintf("environment = { for n in range(7) : \"V${n}\" => %q }\n", strings.Repeat("x", 128<<10-1-len("V0="))) +
		fmt.Sprintf("config = { \"user.note\" = %q }\n", strings.Repeat("x", 53<<10))
	plan := func(code int, config string, texts ...string) {
		t.Helper()
		run.write(s.provider() + config)
		out, err := run.w.Plan(t.Context())
		said := run.expect(code, out, err)
		for _, text := range texts {
			if !words(text).MatchString(said) {
				t.Errorf("the plan does not say %q:\n%.4000s", text, said)
			}
		}
	}
	run.apply(s.provider() + linked("a", "web/1.0.0", "") + linked("b", "web/1.0.0", large))
	plan(1, linked("a", "web/1.0.0", usesB)+linked("b", "web/1.0.0", large+usesA), "upstreams form a cycle")
	plan(1, linked("a", "web/1.0.0", "")+linked("b", "web/1.0.0", strings.Replace(large, "range(7)", "range(8)", 1)), "Limit exceeded")
	update := linked("a", "web/1.0.0", "") + linked("b", "web/1.1.0", large+usesA)
	plan(1, update, "would not restore the data of upstream App a")
	run.apply(s.provider() + strings.Replace(update, `app = "a"`, `app = "a", restore = false`, 1))
	run.destroy()
}
