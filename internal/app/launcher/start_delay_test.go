package launcher

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestIncusNeverSeesElevenRestartsInAMinute(t *testing.T) {
	for seed := range uint64(200) {
		random, now := rand.New(rand.NewPCG(seed, 0)), time.Unix(1e9, 0)
		var (
			due   time.Time
			exits []time.Time
		)
		for n := range 100 {
			var wait time.Duration
			if wait, due = StartDelay(due, now); wait > restartInterval || (n < 3 && wait > 0) {
				t.Fatalf("seed %d: start %d waits for %s", seed, n, wait)
			}
			if now = now.Add(wait); random.Uint64N(seed%20+1) == 1 {
				now = now.Add(time.Duration(random.IntN(60)) * time.Second)
			}
			if exits = append(exits, now); n >= 10 && now.Sub(exits[n-10]) <= time.Minute {
				t.Fatalf("seed %d: Incus gives up at restart %d", seed, n)
			}
		}
	}
}

func TestClockThatIsSetBackDelaysAStartOnlyBriefly(t *testing.T) {
	if wait, _ := StartDelay(time.Unix(2e9, 0), time.Unix(0, 0)); wait > restartInterval {
		t.Errorf("the start waits for %s", wait)
	}
}
