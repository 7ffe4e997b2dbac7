package provider_test

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

var missingFile = regexp.MustCompile(`the file (\S+) does not exist`)

// TestComposeFolder plans each */compose.yaml in the folder COMPOSE_DIR, for `make compose-check`. Without that variable, it plans the examples,
// which must all pass. Server and registries are in memory. An empty file stands in for each missing one, in a copy of the project.
func TestComposeFolder(t *testing.T) {
	folder, err := filepath.Abs(cmp.Or(os.Getenv("COMPOSE_DIR"), "../../examples/stacks"))
	if err != nil {
		t.Fatal(err)
	}
	all, _ := filepath.Glob(filepath.Join(folder, "*", "*compose.y*ml"))
	planned := 0
	for _, file := range all {
		name, w := filepath.Base(filepath.Dir(file)), newWorld(t, stackIncus)
		t.Chdir(t.TempDir())
		w.must(os.CopyFS(name, os.DirFS(filepath.Dir(file))))
		config, standIns := values{"name": "stack", "files": []any{filepath.Join(name, filepath.Base(file))}}, ""
		c := w.stack().plan(config)
		for m := missingFile.FindStringSubmatch(texts(c.diagnostics)); m != nil; m = missingFile.FindStringSubmatch(texts(c.diagnostics)) {
			w.must(os.MkdirAll(filepath.Dir(m[1]), 0o755))
			w.must(os.WriteFile(m[1], nil, 0o600))
			c, standIns = w.stack().plan(config), standIns+" "+m[1]
		}
		if standIns != "" {
			standIns = ", with empty files for" + standIns
		}
		if strings.Contains(texts(c.diagnostics), "host_network = ") {
			c = w.stack().plan(with(config, "host_network", values{"parent": "eth0"}))
			standIns += ", with host_network"
		}
		if !hasError(c.diagnostics) {
			planned++
			t.Logf("%s: plans%s", name, standIns)
		}
		for _, d := range c.diagnostics {
			if d.Severity == tfprotov6.DiagnosticSeverityError {
				t.Logf("%s: REFUSED: %s", name, strings.TrimSuffix(d.Detail, "\n\nNothing was changed."))
			}
		}
	}
	t.Logf("%d of %d files plan", planned, len(all))
	if len(all) == 0 || (planned < len(all) && os.Getenv("COMPOSE_DIR") == "") {
		t.Errorf("%s has no Compose files, or some that don't plan", folder)
	}
}
