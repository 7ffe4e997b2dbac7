package sample

import (
	"fmt"
	"slices"
	"testing"
)

func TestSeedsTogetherCoverEveryCase(t *testing.T) {
	t.Setenv("TORTURE", "")
	t.Setenv("THOROUGH", "")
	table := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}
	each := func(usual int) (all []int) {
		Each(t, usual, func(n int) bool {
			if n < len(table) {
				all = append(all, n)
			}
			return n < len(table)
		})
		return all
	}
	for name, c := range map[string]struct {
		choose             func() []int
		seeds, least, most int
	}{
		"one in three":       {func() []int { return each(3) }, 3, 3, 4},
		"one in a hundred":   {func() []int { return each(97) }, 97, 1, 1},
		"three of the table": {func() []int { return Of(t, 3, table) }, 10, 3, 3},
	} {
		var seen []int
		for seed := range c.seeds {
			t.Setenv("SEED", fmt.Sprint(1000+seed))
			chosen := c.choose()
			if len(chosen) < c.least || len(chosen) > c.most || !slices.IsSorted(chosen) || !slices.Equal(chosen, c.choose()) {
				t.Errorf("%s: seed %d chooses %v, and then %v", name, seed, chosen, c.choose())
			}
			seen = append(seen, chosen...)
		}
		if slices.Sort(seen); !slices.Equal(slices.Compact(seen), table) {
			t.Errorf("%s: %d seeds cover only %v", name, c.seeds, slices.Compact(seen))
		}
	}
	t.Setenv("TORTURE", "all")
	if !slices.Equal(each(3), table) || !slices.Equal(Of(t, 3, table), table) {
		t.Errorf("TORTURE=all chooses %v and %v", each(3), Of(t, 3, table))
	}
}

func TestTortureLeavesOutNoKill(t *testing.T) {
	t.Setenv("TORTURE", "1")
	var tried []int
	Kills(t, 131, func(n int) bool {
		tried = append(tried, n)
		return n < 3
	})
	if !slices.Equal(tried, []int{0, 1, 2, 3}) {
		t.Errorf("it tries %v", tried)
	}
}
