//go:build lab

package plan_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestTorturePlannerFaultsAreFound adds one fault at a time to the planner and checks that its property test fails. It needs no
// Incus server. The build tag excludes it from the usual tests because it is slow.
func TestTorturePlannerFaultsAreFound(t *testing.T) {
	t.Parallel()
	source, err := filepath.Abs("task.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	faults := []struct{ name, old, planted string }{
		{"a new instance has the generation of the old one", `t.Action, t.Generation = Replace, r.Active.Tags.Generation+1`, `t.Action, t.Generation = Replace, r.Active.Tags.Generation`},
		{"the serving instance is discarded instead of a candidate", `t.Discard = append(t.Discard, r.Candidate)`, `t.Discard = append(t.Discard, r.Active)`},
		{"an instance on an offline node is changed", `return r.Offline`, `return ""`},
		{"a removed replica keeps its instance", `Action: Remove, Current: r.Active`, `Action: Leave, Current: r.Active`},
		{"a new instance is planned on an offline node", `return nodeOffline(seen, pinned)`, `return ""`},
		{"a candidate with another image is used", `c.Running() && hasSettings && hasVersion`, `c.Running() && (hasSettings || hasVersion || true)`},
	}
	found := 0
	for _, f := range faults {
		if n := strings.Count(string(text), f.old); n != 1 {
			t.Errorf("%s: plan/task.go contains %q %d times instead of once: update the table of faults", f.name, f.old, n)
			continue
		}
		dir := t.TempDir()
		changed, overlay := filepath.Join(dir, "task.go"), filepath.Join(dir, "overlay.json")
		replace, err := json.Marshal(map[string]any{"Replace": map[string]string{source: changed}})
		if err != nil {
			t.Fatal(err)
		}
		for path, content := range map[string]string{changed: strings.Replace(string(text), f.old, f.planted, 1), overlay: string(replace)} {
			if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "-count=1", "-run", "^TestPlansAreValidAndConverge$", ".", "-rapid.checks=500", "-rapid.shrinktime=1s").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "[rapid] failed after") { // a compile error or a panic doesn't count
			t.Errorf("%s: the property test does not find this fault (%v):\n%s", f.name, err, out)
			continue
		}
		found++
	}
	t.Logf("torture: planted=%d found=%d", len(faults), found)
}
