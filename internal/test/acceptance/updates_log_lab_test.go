//go:build lab

package acceptance_test

import (
	"strings"
	"testing"
)

func TestLabLogShowsEachStep(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0", "web/2.0.0-bad")
	run := s.cli()
	run.apply(s.web("web/1.0.0", 2))
	run.w.Env = append(run.w.Env, "TF_LOG_PROVIDER=INFO")
	expect := func(output string, parts ...string) {
		t.Helper()
		rest := output
		for _, part := range parts {
			var found bool
			if _, rest, found = strings.Cut(rest, part); !found {
				t.Fatalf("%q is missing or out of order in:\n%s", part, output)
			}
		}
	}

	run.write(s.web("web/1.1.0", 2))
	out, err := run.w.Apply(t.Context())
	expect(run.expect(0, out, err), "web: update from 1.0.0 to 1.1.0 with strategy blue-green",
		"web, replica 1 of 2: create web-0-g1", "web-0-g1 passed its health gate", "web, replica 1 of 2: switch endpoint "+s.listen+" to web-0-g1",
		"web, replica 2 of 2: promote web-1-g1", "web, replica 2 of 2: deleted web-1-g0", "web: apply complete")
	if strings.Contains(out.Text, "prepare the volumes") || strings.Contains(out.Text, "tf_req_id") {
		t.Errorf("the log has steps with nothing to do, or fields of the framework:\n%s", out.Text)
	}

	bad := strings.Replace(s.web("web/2.0.0-bad", 2), `healthy_deadline = "60s"`, `healthy_deadline = "20s"`, 1)
	expect(run.fails(bad), "web, replica 1 of 2: web-0-g2 is not healthy yet", "web: roll back", "deleted web-0-g2", "web: apply failed",
		"Error: Rolled back", "Last health checks of web-0-g2:", "500 Internal", "Last output of web-0-g2:")
	run.destroy()
}
