package launcher

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

var everyTen = Watch{Interval: 10 * time.Second, Retries: 3, StartPeriod: time.Minute, RestartTimeout: time.Minute}

func TestOnlyAServiceThatHasFallenSickIsRestarted(t *testing.T) {
	for name, c := range map[string]struct {
		results  string // + passes, - fails, | is a restart by the watcher
		want     Status
		restarts bool
	}{
		"a start":                      {"", Starting, false},
		"a slow start":                 {strings.Repeat("-", 10), Starting, false},
		"a migration of an hour":       {strings.Repeat("-", 400), Unhealthy, false},
		"the end of that migration":    {strings.Repeat("-", 400) + "+", Healthy, false},
		"fewer failures than allowed":  {"+--+--", Healthy, false},
		"a hiccup":                     {"+----", Unhealthy, false},
		"a sickness":                   {"+------", Unhealthy, true},
		"a recovery":                   {"+------+", Healthy, false},
		"a slow start after a restart": {"+------|" + strings.Repeat("-", 10), Starting, false},
		"a restart that didn't help":   {"+------|" + strings.Repeat("-", 30), Unhealthy, true},
	} {
		var tracker Tracker
		for _, result := range c.results {
			if result == '|' {
				tracker = Tracker{WasSick: Backoff{}.After(time.Now()).IsSick}
				continue
			}
			tracker.Record(everyTen, result == '+', tracker.NextCheckDelay(everyTen))
		}
		if got, restarts := tracker.Status(), tracker.NeedsRestart(everyTen); got != c.want || restarts != c.restarts {
			t.Errorf("%s: it is %s, restarts: %t", name, got, restarts)
		}
		if tracker.NeedsRestart(Watch{}) {
			t.Errorf("%s: it restarts without the user's consent", name)
		}
	}
}

func TestWhenTheCommandOfACheckMayRun(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		watch Watch
		want  string // the first check with and without a port, and the gap
	}{
		"Docker's defaults": {Watch{Interval: 30 * s}, "0s 30s 3s"},
		"a short interval":  {Watch{Interval: s}, "0s 1s 100ms"},
		"a long interval":   {Watch{Interval: 300 * s}, "0s 30s 5s"},
		"start_period":      {Watch{Interval: 30 * s, StartPeriod: 60 * s}, "0s 5s 3s"},
		"start_interval":    {Watch{Interval: 300 * s, StartInterval: 30 * s}, "30s 30s 30s"},
	} {
		turns := c.watch.Schedule()
		first := func(allows func(time.Duration) bool) (age time.Duration) {
			for !allows(age) {
				age += s / 10
			}
			return age
		}

		withPort := first(func(age time.Duration) bool { return turns.AllowFirst(age, true) })
		withoutPort := first(func(age time.Duration) bool { return turns.AllowFirst(age, false) })
		if got := fmt.Sprint(withPort, withoutPort, first(turns.AllowNext)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestRestartsBackOff(t *testing.T) {
	var last Backoff
	var minutes []string
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for range 4 * 60 {
		if last.Allows(now) {
			last = last.After(now)
			minutes = append(minutes, now.Format("15:04"))
		}
		now = now.Add(time.Minute)
	}
	if got := strings.Join(minutes, " "); got != "00:00 00:01 00:03 00:07 00:15 00:31 01:03 02:03 03:03" {
		t.Errorf("it restarts at %s", got)
	}

	if next := last.After(now.Add(24 * time.Hour)); next.Wait != firstBackoff {
		t.Errorf("after a quiet day, it waits for %s", next.Wait)
	}
	if !last.Allows(now.Add(-24 * time.Hour)) {
		t.Error("a clock that was set back prevents restarts")
	}
}

func TestABeaconIsReadWithPaddingAndNothingElseIs(t *testing.T) {
	sent := Beacon{Address: netip.MustParseAddr("10.0.0.7"), Group: GroupOf("default/web"), Ready: true}
	if got, ok := ParseBeacon(append(sent.Bytes(), make([]byte, 28)...)); !ok || got != sent {
		t.Errorf("got %+v", got)
	}
	for _, other := range [][]byte{nil, sent.Bytes()[:9], make([]byte, 46)} {
		if _, ok := ParseBeacon(other); ok {
			t.Errorf("%x is a beacon", other)
		}
	}
}

func TestADamagedWatchRunsNoCheck(t *testing.T) {
	for _, text := range []string{"", "{", `{"probes":[{"listens":80}]}`, `{"probes":[{"listens":80}],"interval":-1}`} {
		if w := ParseWatch(text); len(w.Probes) > 0 {
			t.Errorf("%q gives %+v", text, w)
		}
	}
}
