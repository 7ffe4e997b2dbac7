// Package sample lets a test run only a sample of a table of cases that is too large to run every time. The sample depends on a seed, which is
// fixed unless the environment variable SEED is set. The variables THOROUGH and TORTURE select larger samples.
package sample

import (
	"hash/crc32"
	"maps"
	"math/big"
	"os"
	"slices"
	"strconv"
	"testing"
)

// Torture reports whether TORTURE is set, as it is by `make torture`, to run many more cases.
func Torture() bool { return os.Getenv("TORTURE") != "" }

// All reports whether TORTURE=all is set, to run every case.
func All() bool { return os.Getenv("TORTURE") == "all" }

// Thorough reports whether tests that run in memory should try more cases, as they do under `make check` and `make torture`.
func Thorough() bool { return os.Getenv("THOROUGH") != "" || Torture() }

// Seed returns the value of the environment variable SEED, or 1 if it is unset or invalid.
func Seed() int {
	if seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 31); err == nil {
		return int(seed)
	}
	return 1
}

// offset returns the starting point of a test's sample: a number below limit that depends on the seed and on the test's name. Consecutive seeds
// give consecutive offsets, so that a series of seeds covers every case.
func offset(t testing.TB, limit int) int {
	t.Helper()
	if limit > 1 {
		t.Logf("SEED=%d repeats this sample", Seed())
	}
	return (Seed()%limit + int(crc32.ChecksumIEEE([]byte(t.Name()))>>1)%limit) % limit
}

// These are the factors by which Each enlarges its sample if Thorough or Torture is true.
const (
	thoroughFactor = 4
	tortureFactor  = 33
)

// Each samples a table of unknown length whose cases are numbered from 0. It calls try for every stride-th case, or for more cases if Thorough
// is true. try must run case n, or return false if n is beyond the end of the table. Each stops at that point, or as soon as the test has
// failed. It returns the number of cases that ran, which is at least 1.
func Each(t testing.TB, stride int, try func(n int) (exists bool)) (cases int) {
	t.Helper()
	switch {
	case All():
		stride = 1
	case Torture():
		stride = (stride + tortureFactor - 1) / tortureFactor
	case Thorough():
		stride = nextPrime(stride / thoroughFactor)
	}

	// If the table is shorter than the stride, the offset may be beyond its end. Halve the offset until a case exists.
	first := offset(t, stride)
	for !try(first) && !t.Failed() {
		if first == 0 {
			t.Error("the table has no case")
		}
		first /= 2
	}

	cases = 1
	for !t.Failed() && try(first+cases*stride) {
		cases++
	}
	return cases
}

// Kills is like Each, for in-memory tests whose case n kills an apply after its n-th write. If Torture is true, it tries every case.
func Kills(t testing.TB, stride int, try func(n int) (exists bool)) {
	t.Helper()
	if Torture() {
		stride = 1
	}
	t.Logf("torture: kills=%d", Each(t, stride, try))
}

// Of returns count cases that are spread evenly over table, in their original order. If All is true, it returns the whole table.
func Of[Case any](t testing.TB, count int, table []Case) []Case {
	t.Helper()
	if All() || count >= len(table) {
		return table
	}

	var chosen []Case
	shift := offset(t, len(table))
	for n, testCase := range table {
		if (n+shift)*count%len(table) < count {
			chosen = append(chosen, testCase)
		}
	}
	return chosen
}

// Few is like Of, for cases that run in memory. It returns the whole table if Thorough is true.
func Few[Case any](t testing.TB, count int, table []Case) []Case {
	t.Helper()
	if Thorough() {
		return table
	}
	return Of(t, count, table)
}

// One picks one of several slow tests and runs it as a subtest. If All is true, it runs all of them.
func One(t *testing.T, tests map[string]func(*testing.T)) {
	t.Helper()
	for _, name := range Of(t, 1, slices.Sorted(maps.Keys(tests))) {
		t.Run(name, tests[name])
	}
}

// nextPrime returns the smallest prime that is at least n, or 1 if n is less than 2. A stride should be prime: in a table whose kinds of cases
// repeat periodically, another stride could hit only some of the kinds.
func nextPrime(n int) int {
	for n > 1 && !big.NewInt(int64(n)).ProbablyPrime(0) {
		n++
	}
	return max(n, 1)
}
