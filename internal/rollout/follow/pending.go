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

// This file maintains Record.Pending, the list of builds that a tag has pointed to since the running build. min_age needs this history, because a tag
// that moves often never points to a build that is old enough.

// PendingBuild is a build that a refresh has found at the tag, and that the workload doesn't run yet.
type PendingBuild struct {
	Build
	FirstSeen time.Time `json:"seen"`           // time of the first refresh that found the build
	AgeStart  time.Time `json:"since"`          // time from which the build's age counts
	IsDeleted bool      `json:"gone,omitempty"` // the registry has deleted the build
}

// maxNightlyJobDuration is the longest time that the nightly update job may take from its apply to its final plan.
const maxNightlyJobDuration = 6 * time.Hour

// Track updates the pending builds, and must be called after Refresh. It also runs if min_age is not set, because the next plan may set it. All images
// of a stack must be given the same now, so that they become old enough together.
func (r *Record) Track(ctx context.Context, s Source, p Policy, now time.Time, running *inventory.Instance) {
	if r.Latest.Digest == "" { // Refresh could not read the tag
		return
	}

	now = now.UTC().Truncate(time.Second)
	installed := now
	if running != nil {
		installed = running.Created
	}

	previousCheck := r.CheckedAt
	r.addPending(now, installed, p.MinAge)
	// The nightly update job applies, and then plans once more to verify that nothing is left to do. Plans use CheckedAt as the current time.
	// For that last plan, keep the time of the apply, so that a build that has become old enough in between doesn't show up as a missed update.
	if p.IsNightlyCheck && now.Sub(previousCheck) < maxNightlyJobDuration {
		r.CheckedAt = previousCheck
	}

	// Registries may delete a build once the tag has moved on, so check that the older pending builds still exist.
	for n := range len(r.Pending) - 1 {
		s.Name.Reference = r.Pending[n].Digest
		_, err := s.engine.Registry.Digest(ctx, s.Name)
		r.Pending[n].IsDeleted = errors.Is(err, registry.ErrNotFound)
	}
}

// addPending makes Latest the last entry of Pending, and updates CheckedAt. If the tag has returned to an earlier pending build, the builds after that one
// count as withdrawn and are dropped. installed is when the running instance was created.
func (r *Record) addPending(now, installed time.Time, minAge time.Duration) {
	if !r.Moved() { // the tag still points to the running build; CheckedAt then only tells ageStart since when the tag may have moved
		r.Pending = nil
		if minAge > 0 && now.Sub(r.CheckedAt) > time.Hour { // at most hourly, because every new value changes the Terraform state
			r.CheckedAt = now
		}
		return
	}

	found := PendingBuild{Build: r.Latest, FirstSeen: now, AgeStart: ageStart(r.Latest.Created, cmp.Or(r.CheckedAt, installed), now)}
	if at := r.pendingIndex(r.Latest); at >= 0 {
		found.FirstSeen = r.Pending[at].FirstSeen
		found.AgeStart = r.Pending[at].AgeStart
		r.Pending = r.Pending[:at]
	}
	r.Pending = append(r.Pending, found)

	// Plans use CheckedAt as the current time. Without min_age they don't need it, so it gets a value that doesn't change with every refresh.
	r.CheckedAt = found.FirstSeen
	if minAge > 0 {
		r.CheckedAt = now
	}

	// Drop a build once its successor has been known for twice minAge. A single minAge is not enough, because the successor may also have to wait for
	// another image of the same release.
	for len(r.Pending) > 1 && now.Sub(r.Pending[1].FirstSeen)/2 >= minAge {
		r.Pending = r.Pending[1:]
	}
}

// ageStart returns the time from which a build's age counts. It trusts the build's creation date only if that lies between the last check and now, which
// is the period in which the tag has moved. Other dates may be false: reproducible images claim the year 1970, or the date of a commit.
func ageStart(created, lastCheck, now time.Time) time.Time {
	if created.After(lastCheck) && created.Before(now) {
		return created
	}
	return now
}

// Advance records that the workload now runs the given build. Only the builds that are known to be newer stay pending.
func (r *Record) Advance(to Build) {
	if at := r.pendingIndex(to); at >= 0 {
		r.Pending = r.Pending[at+1:]
	} else if !to.isSameImage(r.Running) {
		r.Pending = nil
	}
	r.Running = to
}

// pendingIndex returns the position of a build in Pending, or -1.
func (r *Record) pendingIndex(b Build) int {
	return slices.IndexFunc(r.Pending, func(s PendingBuild) bool { return s.isSameImage(b) })
}
