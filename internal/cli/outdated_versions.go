package cli

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// versionRules holds the policies by which a plan judges an update. Each may be nil.
type versionRules struct{ ofType, ofDatabase *version.Policy }

func (r versionRules) policy() *version.Policy { return cmp.Or(r.ofType, r.ofDatabase) }

func (r versionRules) isVersion(tag string) bool {
	_, err := version.ParseFor(r.policy(), tag)
	return err == nil
}

func (r versionRules) classify(from, to string) update {
	u := update{Available: to}
	u.Change, _ = version.Classify(r.policy(), from, to)

	switch verdict := version.CheckStep(r.ofType, from, to); {
	case !verdict.Allowed:
		u.Note = "refused: " + verdict.Reason
	case verdict.Upgrade, r.ofDatabase != nil && u.Change == version.Major:
		u.Note = "needs an upgrade of the data"
	}
	return u
}

var (
	number      = regexp.MustCompile(`\d+`)
	leadingYear = regexp.MustCompile(`^(v?)\d{4,}`)
)

// formOf returns a tag without its numbers. Many images also have tags with dates, which are no later versions.
func formOf(tag string) string {
	return number.ReplaceAllString(leadingYear.ReplaceAllString(tag, "$1@"), "#")
}

// isNewer compares two tags of one form. The numbers of a build, as in "-ls12", decide between equal versions.
func (r versionRules) isNewer(tag, than string) bool {
	a, invalid := version.ParseFor(r.policy(), tag)
	b, err := version.ParseFor(r.policy(), than)
	if invalid != nil || err != nil {
		return false
	}

	byValue := func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }
	return cmp.Or(a.Compare(b), slices.CompareFunc(number.FindAllString(tag, -1), number.FindAllString(than, -1), byValue)) > 0
}

// updatesAmong is newerThan without the major versions whose images are much older than the present one, as after a new way of numbering.
// Each call of created counts as a pull at Docker Hub.
func (r versionRules) updatesAmong(present string, tags []string, created func(tag string) time.Time) []update {
	const muchOlder = 365 * 24 * time.Hour // each series is rebuilt at its own time
	const mostSeries = 5

	isOld := func(u update) bool {
		if u.Change != version.Major {
			return false
		}
		built := created(u.Available)
		return !built.IsZero() && created(present).Sub(built) > muchOlder
	}

	all := r.newerThan(present, tags)
	for range mostSeries {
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

// newerThan returns the newest tag for each kind of change. If a plan would refuse it, it also returns the newest that it would accept.
func (r versionRules) newerThan(present string, tags []string) []update {
	type kind struct {
		change  version.Change
		allowed bool
	}
	newest := map[kind]update{}
	form := formOf(present)
	for _, tag := range tags {
		if formOf(tag) != form || !r.isNewer(tag, present) {
			continue
		}

		u := r.classify(present, tag)
		k := kind{u.Change, version.CheckStep(r.ofType, present, tag).Allowed}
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
