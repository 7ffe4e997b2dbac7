package version

import (
	"fmt"
	"slices"
	"strings"
)

// MariaDB is the policy of MariaDB with Galera. The first two numbers of a version are the release series.
var MariaDB = &Policy{majorLength: leading(2), minorLength: 2, majorNoun: "release series", isUpgradeFinal: true, checkChange: mariadbStep}

// series is a release series of MariaDB.
type series struct{ major, minor int64 }

func (s series) String() string { return fmt.Sprintf("%d.%d", s.major, s.minor) }

func (s series) compare(t series) int {
	return slices.Compare([]int64{s.major, s.minor}, []int64{t.major, t.minor})
}

// longTerm are the series with long-term support, in order (mariadb.org, "Maintenance policy").
var longTerm = []series{
	{10, 1}, {10, 2}, {10, 3}, {10, 4}, {10, 5}, {10, 6}, {10, 11}, {11, 4}, {11, 8}, {12, 3},
}

// next returns the series after s. After the last long-term series of a major version comes the next major version: 11.0 after 10.11.
func (s series) next() series {
	for i, last := range longTerm {
		if s == last && (i == len(longTerm)-1 || longTerm[i+1].major > s.major) {
			return series{s.major + 1, 0}
		}
	}
	return series{s.major, s.minor + 1}
}

// mariadbStep allows an upgrade to the next release series, or to the next series with long-term support. It allows downgrades only within
// a series. See MariaDB's manual: "General Upgrade Information" and "Downgrading MariaDB".
func mariadbStep(from, to Version) Compatibility {
	f, t := series{from.Number(0), from.Number(1)}, series{to.Number(0), to.Number(1)}
	if t.compare(f) < 0 {
		return refuse(fmt.Sprintf("Create a new App with MariaDB %s and restore a dump, or a backup taken with MariaDB %s", t, t),
			"MariaDB can't be downgraded to an older release series: %s → %s", f, t)
	}
	skipped := slices.Clone(longTerm)
	skipped = slices.DeleteFunc(skipped, func(l series) bool { return l.compare(f) <= 0 || l.compare(t) >= 0 })
	switch {
	case t == f:
		return allowed
	case t == f.next(), len(skipped) == 0 && slices.Contains(longTerm, t):
		return allowWith("take a backup first, because an upgraded member can't return to MariaDB %s. "+
			"New members copy their data from the old series by state transfer (SST): check that MariaDB's upgrade notes for %s allow this", f, t)
	case len(skipped) > 0:
		return refuse("Apply these versions one after the other: "+list(f.pathTo(t)),
			"upgrades of a Galera cluster can't skip a release series with long-term support, but %s → %s skips %s", f, t, list(skipped))
	}
	return refuse(fmt.Sprintf("Upgrade to %s first", f.next()), "a Galera cluster can only be upgraded by one release series at a time, and the series after %s is %s, not %s", f, f.next(), t)
}

// pathTo returns the upgrade path from s to t, excluding s and including t.
func (s series) pathTo(t series) []series {
	var all []series
	for s.compare(t) < 0 {
		nearest := slices.IndexFunc(longTerm, func(l series) bool { return l.compare(s) > 0 && l.compare(t) <= 0 })
		switch {
		case nearest >= 0:
			s = longTerm[nearest]
		case s.major < t.major: // the last release series of this major version is unknown
			s = series{s.major + 1, 0}
		default:
			s = s.next()
		}
		all = append(all, s)
	}
	return all
}

func list(all []series) string {
	var texts []string
	for _, s := range all {
		texts = append(texts, s.String())
	}
	return strings.Join(texts, ", ")
}
