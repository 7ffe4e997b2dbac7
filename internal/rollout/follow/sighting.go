package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// PendingBuild is a build that a refresh has found at the tag, and that the workload doesn't run yet.
type PendingBuild struct {
	Build
	Seen  time.Time `json:"seen"`           // the first refresh that has found it
	Since time.Time `json:"since"`          // when its age begins
	Gone  bool      `json:"gone,omitempty"` // the registry has deleted it
}

// longestNight is how long the nightly job may take from its apply to its last plan.
const longestNight = 6 * time.Hour

// Track follows a Refresh, and records what min_age needs. It does so without that argument too, which the next plan may have.
// All images of a stack need the same now, so that they become old enough together.
func (r *Record) Track(ctx context.Context, s Source, p Policy, now time.Time, running *inventory.Instance) {
	if r.Latest.Digest == "" {
		return
	}

	now = now.UTC().Truncate(time.Second)
	installed := now
	if running != nil {
		installed = running.Created
	}
	before := r.Checked
	r.sight(now, installed, p.MinAge)
	if p.OnlyTroubles && now.Sub(before) < longestNight { // a build that has become due since the apply is not overdue
		r.Checked = before
	}

	for n := range len(r.Pending) - 1 {
		s.Name.Reference = r.Pending[n].Digest
		_, err := s.engine.Registry.Digest(ctx, s.Name)
		r.Pending[n].Gone = errors.Is(err, registry.ErrNotFound)
	}
}

// sight makes Latest the last of Pending. A tag that returns to a build has withdrawn those after it.
func (r *Record) sight(now, installed time.Time, minAge time.Duration) {
	if !r.Moved() {
		r.Pending = nil
		if minAge > 0 && now.Sub(r.Checked) > time.Hour { // each new value changes the state
			r.Checked = now
		}
		return
	}

	found := PendingBuild{Build: r.Latest, Seen: now, Since: beginOfAge(r.Latest.Created, cmp.Or(r.Checked, installed), now)}
	if at := r.indexOf(r.Latest); at >= 0 {
		found.Seen = r.Pending[at].Seen
		found.Since = r.Pending[at].Since
		r.Pending = r.Pending[:at]
	}
	r.Pending = append(r.Pending, found)

	r.Checked = found.Seen
	if minAge > 0 {
		r.Checked = now
	}

	// A build outlasts the wait of its successor, which may also have to wait for another image.
	for len(r.Pending) > 1 && now.Sub(r.Pending[1].Seen)/2 >= minAge {
		r.Pending = r.Pending[1:]
	}
}

// beginOfAge believes the date of a build only if the tag can have moved then. Reproducible images have the year 1970, or the date of a commit.
func beginOfAge(created, lastLook, now time.Time) time.Time {
	if created.After(lastLook) && created.Before(now) {
		return created
	}
	return now
}

// Advance records that the workload runs a build. Only the builds that are known to be later stay pending.
func (r *Record) Advance(to Build) {
	if at := r.indexOf(to); at >= 0 {
		r.Pending = r.Pending[at+1:]
	} else if !to.is(r.Present) {
		r.Pending = nil
	}
	r.Present = to
}

func (r *Record) indexOf(b Build) int {
	return slices.IndexFunc(r.Pending, func(s PendingBuild) bool { return s.is(b) })
}
