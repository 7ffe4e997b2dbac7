package lab

import (
	"slices"
	"testing"
)

func TestSeedsTogetherCoverAllCases(t *testing.T) {
	for seed, want := range map[string][]int{"": {0, 3}, "1": {0, 3}, "2": {1, 4}, "3": {2}, "5": {1, 4}, "all": {0, 1, 2, 3, 4}} {
		t.Setenv("TORTURE", seed)
		got := slices.DeleteFunc([]int{0, 1, 2, 3, 4}, func(n int) bool { return !InSample(n, 3) })
		if !slices.Equal(got, want) {
			t.Errorf("TORTURE=%s runs the cases %v, want %v", seed, got, want)
		}
	}
}
