package version

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// distributionPattern matches the name or the release code name of a Linux distribution in an image tag or alias.
var distributionPattern = regexp.MustCompile(`(?i)(?:^|[^a-z])((?:alpine|debian|ubuntu|ubi|rocky|alma|oracle|wolfi)(?:-?\d+(?:\.\d+)?)?|` +
	`stretch|buster|bullseye|bookworm|trixie|forky|duke|sid|bionic|focal|jammy|noble|resolute)(?:$|[^a-z])`)

// distributionIn returns the last distribution that an image reference or a tag names, or "".
func distributionIn(text string) string {
	// A match consumes the separators on both sides. Double the separators, so that two adjacent names are both found.
	all := distributionPattern.FindAllStringSubmatch(strings.NewReplacer("/", "//", ":", "::").Replace(text), -1)
	if len(all) == 0 {
		return ""
	}
	return strings.ToLower(all[len(all)-1][1])
}

// collationCaution returns a warning text if two PostgreSQL images are based on different distributions, and "" otherwise. PostgreSQL sorts text with
// the C library or with ICU, and its indexes depend on that order (wiki.postgresql.org, "Locale data changes").
func collationCaution(from, to string) string {
	oldDistribution, newDistribution := distributionIn(from), distributionIn(to)
	if oldDistribution == newDistribution {
		return ""
	}

	change := "the C library may change with the distribution"
	if strings.HasPrefix(oldDistribution, "alpine") != strings.HasPrefix(newDistribution, "alpine") {
		change = "the C library changes between glibc and Alpine's musl"
	}
	const unnamed = "the image's default"
	return fmt.Sprintf("%s (%s → %s). Another collation can sort text differently, and text indexes then return wrong results. "+
		"Keep the distribution, or run REINDEX DATABASE in each database right after the update",
		change, cmp.Or(oldDistribution, unnamed), cmp.Or(newDistribution, unnamed))
}

// WithImages returns v, the verdict on a version change, with the policy's warning, if any, about changing from one image to another. from and to are
// image references or tags. A major upgrade (v.Upgrade) needs no such warning, because it rebuilds the affected indexes.
func (v Compatibility) WithImages(p *Policy, from, to string) Compatibility {
	policy := p.orDefault()
	if policy.imageCaution == nil || !v.Allowed || v.Upgrade {
		return v
	}

	if caution := policy.imageCaution(from, to); caution != "" && v.Caution != "" {
		v.Caution += ". Also, " + caution
	} else {
		v.Caution += caution // at least one of the two is empty
	}
	return v
}
