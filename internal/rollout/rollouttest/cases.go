package rollouttest

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Stride returns the index of the first case to run and the step between cases. `make torture` runs all cases. Otherwise the step is
// `usual`, and the first index depends on the length of the test's name, so that different tests sample different cases.
func Stride(t *testing.T, usual int) (first, apart int) {
	if os.Getenv("TORTURE") != "" {
		return 0, 1
	}
	return len(t.Name()) % usual, usual
}

// Check tests a property with random cases. The cases are always the same unless -rapid.seed or -rapid.checks is set. TORTURE=1
// tests more of them. If a case fails, Check prints the smallest failing case with its seed.
func Check(t *testing.T, runs, torture int, property func(rt *rapid.T, count func(what string))) {
	t.Helper()
	if os.Getenv("TORTURE") != "" {
		runs = torture
	}
	asked := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { asked[f.Name] = true })
	for name, value := range map[string]string{"rapid.seed": "20261130", "rapid.checks": fmt.Sprint(runs), "rapid.nofailfile": "true"} {
		if asked[name] {
			continue
		}
		before := flag.Lookup(name).Value.String()
		must(t, flag.CommandLine.Lookup(name).Value.Set(value))
		defer func() { _ = flag.CommandLine.Lookup(name).Value.Set(before) }()
	}
	made, counted := 0, map[string]int{}
	defer func() {
		broken := 0
		if t.Failed() { // rapid stops at the first broken case
			broken = 1
		}
		t.Logf("torture: runs=%d broken=%d %s", made, broken, strings.Trim(fmt.Sprint(counted), "map[]"))
	}()
	rapid.Check(t, func(rt *rapid.T) {
		made++
		property(rt, func(what string) { counted[what]++ })
	})
}
