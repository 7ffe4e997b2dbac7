package follow

import (
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

const timeLayout = "2006-01-02 15:04 UTC"

// EligibleAt returns when a build that counts from a moment has MinAge. A nightly job may come seconds early, and must not wait another night.
func EligibleAt(since time.Time, minAge time.Duration) time.Time {
	return since.Add(minAge - min(time.Hour, minAge/24))
}

// newestOfAge returns the newest build of a moved tag that has MinAge, or else the present one. The warnings are about the later builds.
func (p Policy) newestOfAge(t Tag, all map[string]Record) (Build, app.Warnings) {
	chosen := t.Present
	var (
		young []PendingBuild
		lost  app.Warnings
	)
	for _, s := range t.Pending {
		s = t.withItsRelease(s, all)
		isOldEnough := !t.Checked.Before(EligibleAt(s.Since, p.MinAge))
		switch {
		case isOldEnough && s.Gone:
			lost = app.Warnings{app.Warningf(app.HeldTitle, "%q is not updated to %s: the registry has deleted that release since the tag "+
				"moved on. If it always does, no build reaches min_age. Lower min_age, or follow a tag that moves less often.", t.Image, s.Build)}
		case isOldEnough:
			chosen = s.Build
			lost = nil
		case !s.Gone:
			young = append(young, s)
		}
	}

	if len(young) == 0 || p.OnlyTroubles {
		return chosen, lost
	}
	return chosen, append(lost, p.waitingFor(t, young)...)
}

// withItsRelease gives a build the age of the youngest build of its release, so that a server and its worker move together.
func (t Tag) withItsRelease(s PendingBuild, all map[string]Record) PendingBuild {
	hasNewVersion := s.Version != t.Present.Version
	for image, other := range all {
		at := slices.IndexFunc(other.Pending, func(o PendingBuild) bool { return o.Version == s.Version && (hasNewVersion || o.Seen.Equal(s.Seen)) })
		if image == t.Image || other.Present.Version != t.Present.Version || at < 0 {
			continue
		}

		if since := other.Pending[at].Since; since.After(s.Since) {
			s.Since = since
		}
		remains := slices.ContainsFunc(other.Pending, func(o PendingBuild) bool { return o.Version == s.Version && !o.Gone })
		s.Gone = s.Gone || !remains
	}
	return s
}

func (p Policy) waitingFor(t Tag, young []PendingBuild) app.Warnings {
	until := func(s PendingBuild) string {
		return EligibleAt(s.Since, p.MinAge).Add(time.Minute - 1).UTC().Format(timeLayout)
	}
	next, last := young[0], young[len(young)-1]

	all := app.Warnings{app.Warningf(app.WaitsTitle, "%q: the build %s waits for min_age until %s.", t.Image, next.Build, until(next))}
	if next.Since.Equal(next.Seen) {
		all[0].Text += " That counts from the first apply that sees it, because its date may be false."
	}
	if len(young) > 1 {
		all[0].Text += fmt.Sprintf(" The tag has moved on to %s, which waits until %s.", last.Build, until(last))
	}
	if last.Seen.Equal(t.Checked) {
		all.Addf(app.WaitsTitle, "Apply this plan even if it has no changes, so that the state remembers what waits.")
	}
	return all
}
