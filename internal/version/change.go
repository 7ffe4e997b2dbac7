package version

import "fmt"

// Change classifies a version change according to an App type's policy.
type Change string

// Kinds of changes.
const (
	Same      Change = "same"      // same version and build
	Patch     Change = "patch"     // a patch release, or another build of the same version
	Minor     Change = "minor"     // a minor release, as the software's makers define it
	Major     Change = "major"     // a major release or release series, as the software's makers define it
	Downgrade Change = "downgrade" // to any older version
	Unknown   Change = "unknown"   // at least one version can't be compared
)

// Classify classifies a version change according to the App type's policy, and returns an explanation. The result is Unknown if either
// version can't be parsed. The default policy is semantic versioning.
func Classify(appType, from, to string) (Change, string) {
	f, err := ParseFor(appType, from)
	if err != nil {
		return Unknown, notKnown("current", from, err)
	}
	t, err := ParseFor(appType, to)
	if err != nil {
		return Unknown, notKnown("new", to, err)
	}
	return PolicyOf(appType).Classify(f, t)
}

func notKnown(which, text string, err error) string {
	if text == "" {
		return fmt.Sprintf("the %s version is unknown", which)
	}
	return fmt.Sprintf("the %s version is unknown: %s", which, err)
}

// scheme is a Policy that compares the leading numbers of two versions.
type scheme struct {
	major func(Version) int // how many leading numbers identify the major release: 2 for MariaDB 10.11.6
	minor int               // how many leading numbers identify the minor release; the others are the patch release
	noun  string            // what the software calls a major release, such as "release series"
	// strictPre treats pre-releases as major changes.
	strictPre bool
	// oneWay means that an upgrade is final as soon as one cluster member runs the new version.
	oneWay bool
	// step decides whether a version change is supported. If it is nil, all changes are.
	step func(from, to Version) Verdict
	// parse replaces Parse, unless it is nil.
	parse func(text string) (Version, error)
	// images returns a caution about a change from one image to another, or "". It may be nil.
	images func(from, to string) string
}

// Classify implements Policy.
func (s scheme) Classify(from, to Version) (Change, string) {
	change, what := s.distance(from, to)
	if to.Compare(from) < 0 {
		return Downgrade, fmt.Sprintf("%s is older than %s: %s", to, from, what)
	}
	return change, what
}

// distance classifies a change by its size, treating upgrades and downgrades alike.
func (s scheme) distance(from, to Version) (Change, string) {
	if from.epoch != to.epoch {
		return Major, fmt.Sprintf("the epoch of the package changes: %s → %s", from, to)
	}
	major := max(s.major(from), s.major(to))
	i := firstDifference(from, to)
	switch {
	case i >= 0 && i < major:
		return Major, fmt.Sprintf("the %s changes: %s → %s", s.noun, from.Series(s.major(from)), to.Series(s.major(to)))
	case i >= 0 && i < s.minor:
		return Minor, fmt.Sprintf("a minor release within %s: %s → %s", from.Series(major), from, to)
	case i >= 0:
		return Patch, fmt.Sprintf("a patch release within %s: %s → %s", from.Series(s.minor), from, to)
	case from.compareUpstream(to) != 0 && s.strictPre:
		return Major, fmt.Sprintf("pre-releases don't share a data format: %s → %s", from, to)
	case from.compareUpstream(to) != 0:
		return Patch, fmt.Sprintf("a change from or to a pre-release of %s: %s → %s", from.Series(s.minor), from, to)
	case from.build != to.build:
		return Patch, fmt.Sprintf("another build of the same version: %s → %s", from, to)
	}
	return Same, fmt.Sprintf("the version stays %s", to)
}
