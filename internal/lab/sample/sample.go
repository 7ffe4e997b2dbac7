// Package sample chooses the cases that a test runs of a large table. The choice varies with the commit, so that all cases get their turn.
package sample

import (
	"hash/crc32"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// Torture reports whether `make torture` asks for more cases.
func Torture() bool { return os.Getenv("TORTURE") != "" }

// All reports whether TORTURE=all asks for every case.
func All() bool { return os.Getenv("TORTURE") == "all" }

// Seed returns the number in the variable SEED, or else one that follows from the commit. Outside a Git clone, that number is 0.
func Seed() int {
	if seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 31); err == nil {
		return int(seed)
	}
	return seedOfCommit()
}

var seedOfCommit = sync.OnceValue(func() int {
	commit, _ := exec.Command("git", "-c", "safe.directory=*", "rev-parse", "HEAD").Output() // CI runs as root in another user's clone
	return int(crc32.ChecksumIEEE(commit) % 1_000_000)
})

// offset returns a number below limit that depends on the seed and on the test. Consecutive seeds give consecutive numbers.
func offset(t testing.TB, limit int) int {
	t.Helper()
	if limit > 1 {
		t.Logf("SEED=%d repeats this sample", Seed())
	}
	return (Seed()%limit + int(crc32.ChecksumIEEE([]byte(t.Name()))>>1)%limit) % limit
}

// tortureFactor is how many more cases Torture tries.
const tortureFactor = 33

// Each calls try with one in `usual` of the numbers from 0, or with more of them for Torture. It ends when the test has failed, or when try
// reports that the table has no such case. It returns the number of cases, which is at least 1.
func Each(t testing.TB, usual int, try func(n int) (exists bool)) (cases int) {
	t.Helper()
	switch {
	case All():
		usual = 1
	case Torture():
		usual = (usual + tortureFactor - 1) / tortureFactor
	}
	first := offset(t, usual)
	for !try(first) && !t.Failed() { // the table is shorter than the distance between two cases
		if first == 0 {
			t.Error("the table has no case")
		}
		first /= 2
	}
	cases = 1
	for !t.Failed() && try(first+cases*usual) {
		cases++
	}
	return cases
}

// Kills is Each for a table that kills an apply after each of its writes, in memory. Torture tries all of them.
func Kills(t testing.TB, usual int, try func(n int) (exists bool)) {
	t.Helper()
	if Torture() {
		usual = 1
	}
	t.Logf("torture: kills=%d", Each(t, usual, try))
}

// Of returns count cases that are spread over a table, in their order. For All, it returns the whole table.
func Of[Case any](t testing.TB, count int, table []Case) []Case {
	t.Helper()
	if All() || count >= len(table) {
		return table
	}
	var chosen []Case
	shift := offset(t, len(table))
	for n, one := range table {
		if (n+shift)*count%len(table) < count {
			chosen = append(chosen, one)
		}
	}
	return chosen
}

// One runs one of several slow tests as a subtest, or all of them for All.
func One(t *testing.T, tests map[string]func(*testing.T)) {
	t.Helper()
	for _, name := range Of(t, 1, slices.Sorted(maps.Keys(tests))) {
		t.Run(name, tests[name])
	}
}
