// Package sample chooses the cases that a test runs of a large table. The choice follows from a seed, which is fixed unless SEED is set.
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

// Torture reports whether `make torture` asks for more cases.
func Torture() bool { return os.Getenv("TORTURE") != "" }

// All reports whether TORTURE=all asks for every case.
func All() bool { return os.Getenv("TORTURE") == "all" }

// Thorough reports whether `make check` or `make torture` asks for larger tables in memory.
func Thorough() bool { return os.Getenv("THOROUGH") != "" || Torture() }

// Seed returns the number in the variable SEED, or else 1.
func Seed() int {
	if seed, err := strconv.ParseUint(os.Getenv("SEED"), 10, 31); err == nil {
		return int(seed)
	}
	return 1
}

// offset returns a number below limit that depends on the seed and on the test. Consecutive seeds give consecutive numbers.
func offset(t testing.TB, limit int) int {
	t.Helper()
	if limit > 1 {
		t.Logf("SEED=%d repeats this sample", Seed())
	}
	return (Seed()%limit + int(crc32.ChecksumIEEE([]byte(t.Name()))>>1)%limit) % limit
}

// These are how many more cases Thorough and Torture try.
const (
	thoroughFactor = 4
	tortureFactor  = 33
)

// Each calls try with one in `usual` of the numbers from 0, or with more of them for Thorough. It ends when the test has failed, or when try
// reports that the table has no such case. It returns the number of cases, which is at least 1.
func Each(t testing.TB, usual int, try func(n int) (exists bool)) (cases int) {
	t.Helper()
	switch {
	case All():
		usual = 1
	case Torture():
		usual = (usual + tortureFactor - 1) / tortureFactor
	case Thorough():
		usual = primeFrom(usual / thoroughFactor)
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

// Few is Of for a table in memory. For Thorough, it returns the whole table.
func Few[Case any](t testing.TB, count int, table []Case) []Case {
	t.Helper()
	if Thorough() {
		return table
	}
	return Of(t, count, table)
}

// One runs one of several slow tests as a subtest, or all of them for All.
func One(t *testing.T, tests map[string]func(*testing.T)) {
	t.Helper()
	for _, name := range Of(t, 1, slices.Sorted(maps.Keys(tests))) {
		t.Run(name, tests[name])
	}
}

// primeFrom returns the first prime that is at least n; 1 for less than 2. With any other distance, a table whose kinds of cases repeat could
// get only some of them.
func primeFrom(n int) int {
	for n > 1 && !big.NewInt(int64(n)).ProbablyPrime(0) {
		n++
	}
	return max(n, 1)
}
