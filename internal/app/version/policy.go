package version

import "cmp"

// Policy describes how a piece of software numbers its releases, and which version changes it supports. A nil *Policy means semantic versioning.
type Policy struct {
	majorLength func(Version) int // how many leading numbers identify the major release: 2 for MariaDB 10.11.6
	minorLength int               // how many leading numbers identify the minor release; the others are the patch release
	majorNoun   string            // what the software calls a major release, such as "release series"
	// preReleaseIsMajor makes a change to or from a pre-release count as a major change.
	preReleaseIsMajor bool
	// isUpgradeFinal means that an upgrade is final as soon as one cluster member runs the new version.
	isUpgradeFinal bool
	// checkChange decides whether a version change is supported. If it is nil, all changes are.
	checkChange func(from, to Version) Compatibility
	// parse replaces Parse, unless it is nil.
	parse func(text string) (Version, error)
}

// semantic is semantic versioning (semver.org), the default. It allows all changes.
var semantic = &Policy{majorLength: leading(1), minorLength: 2, majorNoun: "major version"}

func (p *Policy) orDefault() *Policy { return cmp.Or(p, semantic) }

// leading returns a Policy.majorLength function for software whose first n numbers always identify the major release.
func leading(n int) func(Version) int { return func(Version) int { return n } }

// ParseFor is like Parse, but also understands the version formats that are specific to the policy's software and its images.
func ParseFor(p *Policy, text string) (Version, error) {
	if policy := p.orDefault(); policy.parse != nil {
		return policy.parse(text)
	}
	return Parse(text)
}
