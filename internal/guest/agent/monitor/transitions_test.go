package monitor

import (
	"strings"
	"testing"
	"time"
)

func TestATroubleThatComesAndGoesIsOne(t *testing.T) {
	calm := func(d time.Duration) string { return strings.Repeat(".", int(d/PollInterval)) }
	kinds := map[rune]alertKind{'s': kindUnhealthy, 'd': kindDead}
	for what, c := range map[string]struct{ looks, want string }{ // one letter for each poll, and for each report
		"a check that fails for 30 of each 50 seconds": {strings.Repeat("sss..", 8) + calm(90*time.Second), "PR"},
		"one that is seen only once in each minute":    {strings.Repeat("s.....", 8), "P"},
		"a service that is sick and dead in turns":     {strings.Repeat("ssdd.", 8) + calm(90*time.Second), "PPR"},
		"a check that fails each five minutes":         {strings.Repeat("s"+calm(5*time.Minute), 20) + calm(flappingResolveDelay), "PRPRPR"},
		"one that fails each hour":                     {strings.Repeat(calm(time.Hour)+"s", 4) + calm(90*time.Second), "PRPRPRPR"},
		"a service that is stopped four times":         {strings.Repeat("d"+calm(90*time.Second), 4), "PRPRPRPR"},
	} {
		l, got := AlertStateOf(nil), ""
		for n, look := range c.looks {
			seen := pollResult{alerts: map[string]Alert{}}
			if k, is := kinds[look]; is {
				seen.alerts["web"] = Alert{Kind: k}
			}
			for _, r := range l.update(seen, time.Unix(0, 0).Add(time.Duration(n)*PollInterval)) {
				got += r.Text[:1]
			}
		}
		if got != c.want {
			t.Errorf("%s: the reports are %s, want %s", what, got, c.want)
		}
	}
}
