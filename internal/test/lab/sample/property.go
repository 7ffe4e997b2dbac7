package sample

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Check runs a property-based test with the library rapid. It tries runs random cases, or tortureRuns under `make torture`. The seed is fixed,
// so the cases are always the same unless -rapid.seed or -rapid.checks is set. If a case fails, Check prints the smallest failing case with its
// seed.
//
// The property can call count with a label to record that a situation occurred. The totals are logged at the end.
func Check(t *testing.T, runs, tortureRuns int, property func(rt *rapid.T, count func(what string))) {
	t.Helper()
	if Torture() {
		runs = tortureRuns
	}

	// rapid is configured through flags. Override them for this call, except those that were given on the command line.
	setByUser := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { setByUser[f.Name] = true })
	for name, value := range map[string]string{"rapid.seed": "20261130", "rapid.checks": fmt.Sprint(runs), "rapid.nofailfile": "true"} {
		if setByUser[name] {
			continue
		}
		setting := flag.Lookup(name).Value
		previous := setting.String()
		if err := setting.Set(value); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = setting.Set(previous) }()
	}

	casesRun, counts := 0, map[string]int{}
	defer func() {
		broken := 0
		if t.Failed() { // rapid stops at the first failing case
			broken = 1
		}
		t.Logf("torture: runs=%d broken=%d %s", casesRun, broken, strings.Trim(strings.TrimPrefix(fmt.Sprint(counts), "map"), "[]"))
	}()

	rapid.Check(t, func(rt *rapid.T) {
		casesRun++
		property(rt, func(what string) { counts[what]++ })
	})
}
