package version

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// distributionPattern matches a Linux distribution in a tag or an alias.
var distributionPattern = regexp.MustCompile(`(?i)(?:^|[^a-z])((?:alpine|debian|ubuntu|ubi|rocky|alma|oracle|wolfi)(?:-?\d+(?:\.\d+)?)?|` +
	`stretch|buster|bullseye|bookworm|trixie|forky|duke|sid|bionic|focal|jammy|noble|resolute)(?:$|[^a-z])`)

// distributionIn returns the last distribution that an image reference or a tag names, or "".
func distributionIn(text string) string {
	// A match includes its separators, so two names in a row need two of them.
	all := distributionPattern.FindAllStringSubmatch(strings.NewReplacer("/", "//", ":", "::").Replace(text), -1)
	if len(all) == 0 {
		return ""
	}
	return strings.ToLower(all[len(all)-1][1])
}

// collationCaution returns a caution if two images of PostgreSQL are built on different distributions. PostgreSQL sorts text with the C
// library or with ICU, and its indexes depend on that order (wiki.postgresql.org, "Locale data changes").
func collationCaution(from, to string) string {
	was, is := distributionIn(from), distributionIn(to)
	if was == is {
		return ""
	}
	change := "the C library may change with the distribution"
	if strings.HasPrefix(was, "alpine") != strings.HasPrefix(is, "alpine") {
		change = "the C library changes between glibc and Alpine's musl"
	}
	const unnamed = "the image's default"
	return fmt.Sprintf("%s (%s → %s). Another collation can sort text differently, and text indexes then return wrong results. "+
		"Keep the distribution, or run REINDEX DATABASE in each database right after the update", change, cmp.Or(was, unnamed), cmp.Or(is, unnamed))
}

// WithImages adds a policy's caution about a change between two images, which are given as references or as tags. A major upgrade
// needs none, because it rebuilds the affected indexes.
func (v Compatibility) WithImages(p *Policy, from, to string) Compatibility {
	s := p.orDefault()
	if s.images == nil || !v.Allowed || v.Upgrade {
		return v
	}
	if caution := s.images(from, to); caution != "" && v.Caution != "" {
		v.Caution += ". Also, " + caution
	} else {
		v.Caution += caution
	}
	return v
}
