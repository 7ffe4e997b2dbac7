package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	rule = `package volume

func deletes(used, ours bool, age int) bool {
	if used {
		return false
	}
	return ours && age > 2
}
`
	tableWithoutOwner = `package volume

import "testing"

func TestWhatIsDeleted(t *testing.T) {
	if !deletes(false, true, 3) || deletes(true, true, 3) || deletes(false, true, 1) {
		t.Fail()
	}
}
`
)

func TestGuardWithoutARowSurvives(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"go.mod": "module volume\n", "rule.go": rule, "rule_test.go": tableWithoutOwner} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		excused string
		want    tally
		prints  string
	}{
		{"deletes: ours is true", tally{mutants: 5, excused: 1}, "rule.go:7: deletes: ours is true: a reason"},
		{"deletes: used is false", tally{mutants: 5, problems: 2}, "rule.go:7: deletes: ours is true\nNEEDLESS  the excuse for deletes: used is false"},
	} {
		var out strings.Builder
		one := table{filepath.Join(dir, "rule_test.go"), []string{"rule.go deletes"}, map[string]string{c.excused: "a reason"}}
		got, err := one.runMutants(&out)
		if err != nil || got != c.want || !strings.Contains(out.String(), c.prints) {
			t.Errorf("with an excuse for %q: got %+v, %v:\n%s", c.excused, got, err, &out)
		}
	}
}

func TestEachListedRuleExists(t *testing.T) {
	t.Chdir("../..")
	for _, one := range tables {
		if tests, err := testsIn(one.path); len(tests) == 0 {
			t.Errorf("%s has no tests: %v", one.path, err)
		}
		for _, rule := range one.rules {
			words := strings.Fields(rule)
			if _, err := findMutants(filepath.Join(filepath.Dir(one.path), words[0]), words[1:], 1); err != nil {
				t.Error(err)
			}
		}
	}
}
