package cli

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// This file selects, from all tags of an image, the newer versions that `homelabops outdated` reports.

// versionRules holds the version policies that a plan applies to an update: the policy of the App's type, and the policy of the database software in
// the image. Either may be nil.
type versionRules struct{ typePolicy, databasePolicy *version.Policy }

// policy returns the policy by which tags are parsed and compared.
func (r versionRules) policy() *version.Policy { return cmp.Or(r.typePolicy, r.databasePolicy) }

func (r versionRules) isVersion(tag string) bool {
	_, err := version.ParseFor(r.policy(), tag)
	return err == nil
}

// classify describes the update between two versions: its size (patch, minor or major), and whether a plan would reject it or need a data upgrade.
func (r versionRules) classify(from, to string) update {
	u := update{Available: to}
	u.Change, _ = version.Classify(r.policy(), from, to)

	switch verdict := version.CheckStep(r.typePolicy, from, to); {
	case !verdict.Allowed:
		u.Note = "refused: " + verdict.Reason
	case verdict.Upgrade, r.databasePolicy != nil && u.Change == version.Major:
		u.Note = "needs an upgrade of the data"
	}
	return u
}

var (
	number      = regexp.MustCompile(`\d+`)
	leadingYear = regexp.MustCompile(`^(v?)\d{4,}`)
)

// tagPattern replaces each number in a tag with "#", so that "1.2-alpine" and "1.3-alpine" have the same pattern. A leading number of four or more
// digits becomes "@" instead, because many images also have date tags, which must not count as later versions.
func tagPattern(tag string) string {
	return number.ReplaceAllString(leadingYear.ReplaceAllString(tag, "$1@"), "#")
}

// isNewer reports whether tag is newer than another tag with the same pattern. If the versions are equal, build numbers such as "-ls12" decide.
func (r versionRules) isNewer(tag, than string) bool {
	a, tagErr := version.ParseFor(r.policy(), tag)
	b, thanErr := version.ParseFor(r.policy(), than)
	if tagErr != nil || thanErr != nil {
		return false
	}

	byValue := func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) } // compares strings of digits as numbers
	return cmp.Or(a.Compare(b), slices.CompareFunc(number.FindAllString(tag, -1), number.FindAllString(than, -1), byValue)) > 0
}

// updatesAmong is like newerThan, but skips major versions whose images are much older than the present image. Such tags remain when a project
// changes its numbering scheme.
//
// created returns the build time of a tag. It is called sparingly, because Docker Hub counts each call as a pull.
func (r versionRules) updatesAmong(present string, tags []string, created func(tag string) time.Time) []update {
	const muchOlder = 365 * 24 * time.Hour // generous, because each major version is rebuilt on its own schedule
	const maxSkippedMajors = 5

	isOld := func(u update) bool {
		if u.Change != version.Major {
			return false
		}
		built := created(u.Available)
		return !built.IsZero() && created(present).Sub(built) > muchOlder
	}

	// Drop one obsolete major version at a time, since the next highest may be obsolete too.
	all := r.newerThan(present, tags)
	for range maxSkippedMajors {
		at := slices.IndexFunc(all, isOld)
		if at < 0 {
			return all
		}
		old := all[at].Available
		tags = slices.DeleteFunc(slices.Clone(tags), func(tag string) bool { return version.SameMajor(r.policy(), tag, old) })
		all = r.newerThan(present, tags)
	}
	return slices.DeleteFunc(all, isOld)
}

// newerThan returns the newest tag for each kind of change (patch, minor, major), oldest first. If a plan would reject that tag, it also returns the
// newest tag that a plan would accept.
func (r versionRules) newerThan(present string, tags []string) []update {
	type kind struct {
		change  version.Change
		allowed bool
	}
	newest := map[kind]update{}
	pattern := tagPattern(present)
	for _, tag := range tags {
		if tagPattern(tag) != pattern || !r.isNewer(tag, present) {
			continue
		}

		u := r.classify(present, tag)
		k := kind{u.Change, version.CheckStep(r.typePolicy, present, tag).Allowed}
		if r.isNewer(tag, cmp.Or(newest[k].Available, present)) {
			newest[k] = u
		}
	}

	return slices.SortedFunc(maps.Values(newest), func(a, b update) int {
		if r.isNewer(a.Available, b.Available) {
			return 1
		}
		return -1
	})
}
