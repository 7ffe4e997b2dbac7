package pgwal

import "testing"

func TestWhenASlotGivesUpItsLog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		held, free uint64
		size       string
		used       int64
		want       bool
	}{
		{100, 5000, "1000B", 800, false},
		{300, 5000, "1000B", 800, true}, // Btrfs reports the space of the whole pool
		{100, 5000, "1000B", 1200, true},
		{100, 50, "1000B", 800, true}, // the pool is fuller than the volume
		{300, 5000, "1000B", -1, false},
		{300, 5000, "", 800, false},
		{300, 200, "", -1, true},
	} {
		if got := Crowds(c.held, c.free, c.size, c.used); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
