package version

import (
	"regexp"
	"strings"
)

// PostgreSQL is the policy of PostgreSQL. The major version is the first number (16), or the first two before version 10 (9.6). The rest is
// the minor version (postgresql.org, "Versioning Policy"). Beta versions may have incompatible data formats.
var PostgreSQL = &Policy{
	majorLength: postgresMajor, minorLength: 99, majorNoun: "major version", preReleaseIsMajor: true,
	checkChange: postgresStep, parse: parsePostgres,
}

// namedPostgres matches PostgreSQL's version in the tag of an image with an extension: "0.8.1-pg17", "pg17.6-ts2.22", "release_PG16_1.5.0".
var namedPostgres = regexp.MustCompile(`(?i)(?:^|[-_.+])(?:pg|postgres(?:ql)?)[-_]?(\d{1,2}(?:\.\d{1,2}){0,2}(?:(?:beta|rc)\d+)?)(?:$|[-_+])`)

// parsePostgres parses a version of PostgreSQL. If the text names it, as in "0.8.1-pg17", the other numbers belong to an extension, and
// count as the build.
func parsePostgres(text string) (Version, error) {
	m := namedPostgres.FindStringSubmatch(text)
	if m == nil || len(text) > maxText {
		return Parse(text)
	}
	v, err := Parse(m[1])
	v.text = text
	v.build = "with " + text
	v.anyMinor = !strings.Contains(m[1], ".") // a build that begins with a letter is not ordered
	return v, err
}

func postgresMajor(v Version) int {
	if v.Number(0) >= 10 {
		return 1
	}
	return 2
}

// The range of major versions with which upgrades are tested.
const (
	oldestUpgrade = 15
	newestUpgrade = 18
)

// postgresStep sets Verdict.Upgrade between major versions, because they can't replicate from each other or use the same data
// directory. Within a major version, "minor releases never change the internal storage format and are always compatible with earlier and
// later minor releases" (PostgreSQL's manual, "Upgrading a PostgreSQL Cluster"), so downgrades work too.
func postgresStep(from, to Version) Compatibility {
	const wayOut = "Create a new App with the new version, copy the data with pg_dump or logical replication, and then switch the clients to the new App"
	f, t := from.Series(postgresMajor(from)), to.Series(postgresMajor(to))
	switch {
	case f != t && to.compareSoftware(from) < 0:
		return refuse(wayOut, "PostgreSQL %s can't use the data of PostgreSQL %s or run as its standby", t, f)
	case from.compareSoftware(to) != 0 && (from.Prerelease() || to.Prerelease()):
		return refuse(wayOut, "pre-releases of PostgreSQL have incompatible data formats: %s → %s", from, to)
	case f != t && (from.Number(0) < oldestUpgrade || to.Number(0) > newestUpgrade):
		return refuse(wayOut, "major upgrades are supported only between PostgreSQL %d and %d", oldestUpgrade, newestUpgrade)
	case f != t:
		v := allowWith("this major upgrade can't be rolled back after clients have connected to PostgreSQL %s. Read its release notes, and take a new base backup afterwards", t)
		v.Upgrade = true
		return v
	case to.compareSoftware(from) < 0:
		// Standbys are replaced first, so they are older than the primary during a downgrade. According to the manual
		// ("Log-Shipping Standby Servers", "Planning"), a new minor release is more likely to read the log of an older one than the
		// other way round.
		return allowWith("%s is older than %s: the data is compatible, but during the rollout an older standby may fail to replicate from the newer primary", to, from)
	}
	return allowed
}
