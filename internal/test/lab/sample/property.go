package sample

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Check tests a property with random cases. The cases are always the same unless -rapid.seed or -rapid.checks is set. For Torture, it
// tests more of them. If a case fails, Check prints the smallest failing case with its seed.
func Check(t *testing.T, runs, torture int, property func(rt *rapid.T, count func(what string))) {
	t.Helper()
	if Torture() {
		runs = torture
	}
	asked := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { asked[f.Name] = true })
	for name, value := range map[string]string{"rapid.seed": "20261130", "rapid.checks": fmt.Sprint(runs), "rapid.nofailfile": "true"} {
		if asked[name] {
			continue
		}
		setting := flag.Lookup(name).Value
		before := setting.String()
		if err := setting.Set(value); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = setting.Set(before) }()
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
