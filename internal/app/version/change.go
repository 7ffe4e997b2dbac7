package version

import "fmt"

// Change classifies a version change according to a policy.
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

// Classify classifies a version change according to a policy, and returns an explanation. The result is Unknown if either
// version can't be parsed.
func Classify(p *Policy, from, to string) (Change, string) {
	f, err := ParseFor(p, from)
	if err != nil {
		return Unknown, notKnown("current", from, err)
	}
	t, err := ParseFor(p, to)
	if err != nil {
		return Unknown, notKnown("new", to, err)
	}
	return p.orDefault().classify(f, t)
}

func notKnown(which, text string, err error) string {
	if text == "" {
		return fmt.Sprintf("the %s version is unknown", which)
	}
	return fmt.Sprintf("the %s version is unknown: %s", which, err)
}

func (p *Policy) classify(from, to Version) (Change, string) {
	change, what := p.distance(from, to)
	if to.Compare(from) < 0 {
		return Downgrade, fmt.Sprintf("%s is older than %s: %s", to, from, what)
	}
	return change, what
}

// distance classifies a change by its size, treating upgrades and downgrades alike.
func (p *Policy) distance(from, to Version) (Change, string) {
	if from.epoch != to.epoch {
		return Major, fmt.Sprintf("the epoch of the package changes: %s → %s", from, to)
	}
	major := max(p.majorLength(from), p.majorLength(to))
	i := firstDifference(from, to)
	switch {
	case i >= 0 && i < major:
		return Major, fmt.Sprintf("the %s changes: %s → %s", p.majorNoun, from.Series(p.majorLength(from)), to.Series(p.majorLength(to)))
	case i >= 0 && i < p.minorLength:
		return Minor, fmt.Sprintf("a minor release within %s: %s → %s", from.Series(major), from, to)
	case i >= 0:
		return Patch, fmt.Sprintf("a patch release within %s: %s → %s", from.Series(p.minorLength), from, to)
	case from.compareUpstream(to) != 0 && p.preReleaseIsMajor:
		return Major, fmt.Sprintf("pre-releases don't share a data format: %s → %s", from, to)
	case from.compareUpstream(to) != 0:
		return Patch, fmt.Sprintf("a change from or to a pre-release of %s: %s → %s", from.Series(p.minorLength), from, to)
	case from.build != to.build:
		return Patch, fmt.Sprintf("another build of the same version: %s → %s", from, to)
	}
	return Same, fmt.Sprintf("the version stays %s", to)
}
