package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Policy says how a workload follows its tags.
type Policy struct {
	Retry   string // the argument follow_tag_retry
	OfStack bool   // a stack has other names for its arguments
	MinAge  time.Duration
	// OnlyTroubles leaves out the warning that a build waits for MinAge. The nightly job reports each warning of its last plan.
	OnlyTroubles bool
}

// Tag is the decision about the tag of an image. Its Latest is the newest build that is old enough.
type Tag struct {
	Record
	Image string
	Held  string       // why its latest build must not run
	Later app.Warnings // about the builds after that one
}

// Moved reports whether the tag refers to another image than the build that the workload runs.
func (r *Record) Moved() bool { return r.Latest.Digest != "" && !r.Latest.is(r.Present) }

func (r *Record) rolledBack() bool { return r.Rejected != nil && r.Latest.is(r.Rejected.Build) }

// Decide decides about all images of a workload. objection returns the Update.Objection to a moved tag.
func (p Policy) Decide(records map[string]Record, objection func(Tag) string) (all []Tag) {
	for _, image := range slices.Sorted(maps.Keys(records)) {
		tag := Tag{Record: records[image], Image: image}
		tag.Retry(p.Retry)
		if p.MinAge > 0 && tag.Moved() && !tag.rolledBack() {
			tag.Latest, tag.Later = p.newestOfAge(tag, records)
		}

		if tag.rolledBack() {
			tag.Held = p.whyRejected()
		} else if tag.Moved() {
			tag.Held = objection(tag)
		}
		all = append(all, tag)
	}

	alone := slices.Clone(all)
	for n, tag := range alone {
		if tag.Moved() && tag.Held == "" {
			all[n].Held = tag.whyWaits(alone)
		}
	}
	return all
}

// whyWaits names an image that stays, and that may need the same release, as a worker needs that of its server. It is empty for none.
func (t Tag) whyWaits(all []Tag) string {
	for _, other := range all {
		if other.Unchecked && !strings.Contains(other.Image, "@") {
			return fmt.Sprintf("the tag of %q could not be checked, and the two may need the same release. Apply again when its registry answers", other.Image)
		}

		hasSameVersions := t.Present.Version == other.Present.Version && t.Latest.Version == other.Latest.Version
		if other.Held != "" && hasSameVersions && t.Latest.Version != t.Present.Version {
			return fmt.Sprintf("it waits for %q, which has the same versions and is held back", other.Image)
		}
	}
	return ""
}

func (p Policy) whyRejected() string {
	if p.OfStack {
		return "this build was rolled back. To try it again, set follow_tags_retry" + newValue
	}
	return "this build was rolled back or refused. To try it again, set follow_tag_retry" + newValue
}

const newValue = " to a new value, such as today's date."

// Update is an update that a moved tag calls for.
type Update struct {
	From, To string    // the versions in the images; empty if unknown
	Tagged   bool      // the tag contains a version
	Asked    bool      // the user has changed the argument "version"
	Data     bool      // the workload has data
	Plan     plan.Plan // with the new image
	Without  plan.Plan // with the present image
	// Database and NextDatabase describe the database software of the present and of the new image.
	Database, NextDatabase version.Database
	Written                string // the argument "version"
}

// HoldReason returns why the update must wait for the user, and what the user can do. It returns "" if the update may run unattended.
//
// Plans know only the version in the tag or in the argument "version". A user accepts a major version by setting that argument.
func (u Update) HoldReason() string {
	p := u.Plan
	from := cmp.Or(u.From, p.From)
	step := version.CheckStep(p.Versions, from, u.To)
	upgrades := p.Strategy == plan.MajorUpgrade
	accepted := p.To != "" && version.SameMajor(p.Versions, p.To, u.To)
	accept := fmt.Sprintf("To update, read the release notes and set `version` to %q, or put that version into `image`", u.To)
	converts := u.Database.Refusal(u.NextDatabase, u.Written, fmt.Sprintf("`version` to %q", u.NextDatabase.Version))
	switch {
	case u.Asked && accepted && p.Strategy == plan.Refused:
		return "" // the plan fails, as for any other change that the user has made
	case !step.Allowed:
		return step.Refusal()
	case u.Data && p.Versions == nil && converts != "": // `version` alone would not do. An App type with a policy knows better
		return converts
	case u.To == "" && p.Class.Peers() && !u.Tagged:
		return "the new image doesn't say which version it contains. Use a tag with a version"
	case u.To != "" && u.Data && !accepted && from == "":
		return "the running version is unknown, so this may be a major update. " + accept
	case u.Data && !accepted && !version.SameMajor(p.Versions, from, u.To):
		return fmt.Sprintf("this is another major version than %s, and may convert the data. %s", from, accept)
	case step.Upgrade && !upgrades:
		return fmt.Sprintf("this requires a major upgrade. First set `version` to the running version %q and apply. Then set it to %q", from, u.To)
	case p.Strategy == plan.Refused:
		return p.Reason
	case p.Class.Peers() && !upgrades && u.Without.Has(plan.Replace):
		return "this App type can't change its image together with other changes. Apply again after this apply"
	}
	return ""
}

// RejectFailed rejects the build of a failed update, and says so in err. An apply that the user has cancelled says nothing about the build.
func (p Policy) RejectFailed(ctx context.Context, err error, r *Record, want plan.Request) {
	// ErrGate and ErrSettle come without a rollback if some replicas were updated.
	kinds := []error{rollout.ErrRolledBack, rollout.ErrRollbackFailed, rollout.ErrGate, rollout.ErrSettle, rollout.ErrUnfitImage, rollout.ErrRehearsal}
	counts := slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	var failure *rollout.Failure
	if ctx.Err() != nil || !counts || !errors.As(err, &failure) {
		return
	}

	r.Reject(want.Expected.Digest, p.Retry)
	argument := "follow_tag_retry"
	now := fmt.Sprintf("The build %s is not tried again until the tag moves.", r.Rejected.Build)
	if p.OfStack {
		argument = "follow_tags_retry"
		now = fmt.Sprintf("The build %s of %s is not tried again until its tag moves, or %s changes.", r.Rejected.Build, want.App.Image, argument)
	}
	failure.Now = append(failure.Now, now)
	if !errors.Is(err, rollout.ErrRollbackFailed) {
		failure.Advice = "Wait for a fixed build, or fix the cause and set " + argument + newValue
	}
}
