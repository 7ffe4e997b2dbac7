package lab

import (
	"os"
	"strconv"
)

// AllCases reports whether TORTURE=all asks for every case of the fault tests on a real Incus.
func AllCases() bool { return os.Getenv("TORTURE") == "all" }

// InSample reports whether case n of a table runs, if one in `every` cases should. The number in TORTURE is the seed: the seeds from 1 to `every`
// together cover all cases.
func InSample(n, every int) bool {
	seed, err := strconv.Atoi(os.Getenv("TORTURE"))
	if err != nil {
		seed = 1
	}
	return AllCases() || (n-seed+1)%every == 0
}
