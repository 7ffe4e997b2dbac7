package main

import (
	"fmt"
	"slices"
	"testing"
)

func TestEachJobHasOneTurnAndTheCoreAlwaysRuns(t *testing.T) {
	t.Chdir("../..")
	t.Setenv("TORTURE", "")
	t.Setenv("TURNS", "")
	all := suites(readSource())
	jobs := slices.Concat(all["test-all"], all["torture"])
	for _, pattern := range slices.Concat(turns...) {
		if !slices.ContainsFunc(jobs, func(j *job) bool { return j.turn != 0 && j.concerns(pattern) }) {
			t.Errorf("turns.go has the pattern %s, which matches no test", pattern)
		}
	}
	runs := map[*job]int{}
	for seed := range turns {
		t.Setenv("SEED", fmt.Sprint(seed))
		for _, j := range jobs {
			if !j.waits() {
				runs[j]++
			}
		}
		for _, name := range []string{"test-all", "torture"} {
			onServers := only(all[name], func(j *job) bool { return j.server.name != memory.name })
			t.Logf("%s runs %d of %d real tests in turn %d", name, len(onServers)-count(onServers, (*job).waits), len(onServers), seed+1)
		}
	}
	const core = `^internal/acceptance/((stacks|stacks_data|stacks_faults|backup|home_life)_lab|upgrade_provider)_|/labtest/engine_| TestSmoke`
	for _, j := range jobs {
		always := j.turn == 0 || j.concerns(core)
		if (always && runs[j] != len(turns)) || (!always && runs[j] != 1) {
			t.Errorf("%s runs in %d of %d turns", j, runs[j], len(turns))
		}
	}
}

func TestWhenAJobWaitsForItsTurn(t *testing.T) {
	for _, c := range []struct {
		name, seed, torture, turns string
		last                       result
		waits                      bool
	}{
		{name: "it waits in another turn", seed: "0", waits: true},
		{name: "it runs in its own turn", seed: "1"},
		{name: "it runs if TURNS names its turn", seed: "0", turns: "2"},
		{name: "it waits if TURNS names another", seed: "1", turns: "1", waits: true},
		{name: "it runs with TORTURE=all", seed: "0", torture: "all"},
		{name: "it runs with TURNS=all", seed: "0", turns: "all"},
		{name: "it waits after a pass on other code", seed: "0", last: result{Code: "earlier", Passed: true}, waits: true},
		{name: "it runs after a failure, also on other code", seed: "0", last: result{Code: "earlier"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("SEED", c.seed)
			t.Setenv("TORTURE", c.torture)
			t.Setenv("TURNS", c.turns)
			if got := (&job{turn: 2, last: c.last}).waits(); got != c.waits {
				t.Errorf("waits: %t", got)
			}
		})
	}
}
