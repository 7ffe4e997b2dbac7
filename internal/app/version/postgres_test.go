package version

import (
	"strings"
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

func TestChangeOfDistributionNamesTheCollation(t *testing.T) {
	for _, one := range []struct{ from, to, want string }{
		{"17.6", "17.6-alpine", "glibc and Alpine's musl (the image's default → alpine)"},
		{"17.6-alpine3.22", "17.7-trixie", "musl (alpine3.22 → trixie)"},
		{"17.6-bookworm", "17.6-trixie", "may change with the distribution (bookworm → trixie)"},
		{"0.8.1-pg17", "0.8.1-pg17-trixie", "may change"},
		{"17.6.0-debian-11-r4", "17.6.0-debian-12-r0", "debian-11 → debian-12"},
		{"17.6-alpine", "17.5", "older than 17.6-alpine"},
		{"17.6-alpine", "17.5", "Also, the C library"},
		{"images:debian/bookworm", "images:debian/trixie", "bookworm → trixie"},
		{"docker:postgres:latest", "docker:postgres:alpine", "musl"},
		{"17.6", "17.7", ""},
		{"17.6-alpine", "17.7-alpine", ""},
		{"17.6.0-debian-12-r0", "17.7.0-debian-12-r3", ""},
		{"docker:considered/postgres:17", "docker:postgres:17", ""},
	} {
		got := CheckStep(named["postgres"], one.from, one.to).WithImages(named["postgres"], one.from, one.to).Caution
		if !strings.Contains(got, one.want) || (one.want == "" && got != "") {
			t.Errorf("%s → %s says %q, want %q", one.from, one.to, got, one.want)
		}
	}
	for appType, to := range map[string]string{"postgres": "18-alpine", "nginx": "17-alpine"} {
		if got := CheckStep(named[appType], "17", to).WithImages(named[appType], "17", to).Caution; strings.Contains(got, "C library") {
			t.Errorf("%s 17 → %s says %q", appType, to, got)
		}
	}
}
