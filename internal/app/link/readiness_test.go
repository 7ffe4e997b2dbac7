package link

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestANameResolvesToTheReadyReplicasOrElseToAll(t *testing.T) {
	start := time.Now()
	both := []netip.Addr{first, second}
	sick := func(address netip.Addr) func(Readiness) {
		return func(r Readiness) { r.Record(address, false, start) }
	}
	well := func(r Readiness) { r.Record(first, true, start) }
	arrives := func(r Readiness) { r.RecordArrival(first, start) }

	for name, c := range map[string]struct {
		events []func(Readiness)
		after  time.Duration
		want   []netip.Addr
	}{
		"replicas of an earlier release": {nil, 0, both},
		"one is sick":                    {[]func(Readiness){sick(first)}, 0, both[1:]},
		"it has recovered":               {[]func(Readiness){sick(first), well}, 0, both},
		"all are sick":                   {[]func(Readiness){sick(first), sick(second)}, 0, both},
		"its watcher has died":           {[]func(Readiness){sick(first)}, time.Minute, both},
		"one has just started":           {[]func(Readiness){arrives}, time.Second, both[1:]},
		"it never says anything":         {[]func(Readiness){arrives}, firstBeaconTimeout, both},
		"its beacon came first":          {[]func(Readiness){well, arrives}, 0, both},
	} {
		r := Readiness{}
		for _, event := range c.events {
			event(r)
		}
		if got := r.Prefer(both, start.Add(c.after)); !slices.Equal(got, c.want) {
			t.Errorf("%s: the name resolves to %v", name, got)
		}
	}
}

func TestAReportIsReadAlsoFromAnEarlierRelease(t *testing.T) {
	sent := Report{Present: []netip.Addr{first, second}, Unready: []netip.Addr{second}}
	if got, ok := ParseReport(sent.Bytes()); !ok || !slices.Equal(got.Present, sent.Present) || !slices.Equal(got.Unready, sent.Unready) {
		t.Errorf("got %v", got)
	}
	if got, ok := ParseReport(first.AsSlice()); !ok || len(got.Present) != 1 || got.Unready != nil {
		t.Errorf("got %v", got)
	}
}
