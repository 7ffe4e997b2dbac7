package version

import (
	"testing"
)

func TestPostgresVersionInTheTagOfAnExtension(t *testing.T) {
	for _, one := range []struct {
		from, to         string
		change           Change
		allowed, upgrade bool
	}{
		{"0.8.1-pg17", "0.8.1-pg18", Major, true, true},
		{"0.9.0-pg17", "0.8.1-pg18", Major, true, true},
		{"0.8.1-pg17", "0.9.0-pg17", Patch, true, false},
		{"0.8.1-pg17", "0.8.1-pg17", Same, true, false},
		{"0.8.1-pg18", "0.9.0-pg17", Downgrade, false, false},
		{"pg17", "pg18-trixie", Major, true, true},
		{"latest-pg16", "2.22.1-pg16-oss", Patch, true, false},
		{"pg17.5-ts2.21", "pg17.6-ts2.22", Minor, true, false},
		{"pg17.6-ts2.22", "pg17.5-ts2.22", Downgrade, true, false},
		{"pg16-v0.4.0", "release_PG17_1.6.0", Major, true, true},
		{"17.6", "0.8.1-pg17", Minor, true, false},
		{"0.8.1-pg17", "17.6", Minor, true, false},
		{"0.8.1-pg18rc1", "0.8.1-pg18", Major, false, false},
		{"17-3.5", "18-3.6", Major, true, true},
		{"17.5-1.pgdg12+1", "17.6-1.pgdg12+1", Minor, true, false},
		{"17-vectorchord0.4.3-pgvectors0.2.0", "17-vectorchord0.5.3", Patch, true, false},
	} {
		change, why := Classify(named["postgres"], one.from, one.to)
		v := CheckStep(named["postgres"], one.from, one.to)
		if change != one.change || v.Allowed != one.allowed || v.Upgrade != one.upgrade {
			t.Errorf("%s → %s is %s (%s) with %+v, want %+v", one.from, one.to, change, why, v, one)
		}
	}
	if change, _ := Classify(named["generic-stateful"], "0.8.1-pg17", "0.9.0-pg17"); change != Minor {
		t.Errorf("for another App type, the change is %s, want the leading numbers to decide", change)
	}
}
