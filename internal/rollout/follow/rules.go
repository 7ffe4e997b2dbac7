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

// This file decides whether a workload is updated to the latest build of a moved tag, or is held back on its running build.

// Policy holds the settings with which a workload follows its tags.
type Policy struct {
	Retry   string        // the follow_tag_retry argument
	IsStack bool          // the workload is a stack, whose arguments have different names in messages
	MinAge  time.Duration // the min_age argument
	// IsNightlyCheck suppresses the warning that a build is waiting for MinAge. It is meant for the nightly update job, which reports every warning of its
	// final plan.
	IsNightlyCheck bool
}

// Tag is the decision about the tag of one image. In the embedded Record, Latest is replaced by the newest build that is old enough.
type Tag struct {
	Record
	Image       string
	HoldReason  string       // why the workload is not updated to Latest; empty if nothing holds it back
	AgeWarnings app.Warnings // warnings about the builds that are newer than Latest
}

// Moved reports whether the tag points to a different image than the one that the workload runs.
func (r *Record) Moved() bool { return r.Latest.Digest != "" && !r.Latest.isSameImage(r.Running) }

// latestIsRejected reports whether an update to the latest build has already been rolled back.
func (r *Record) latestIsRejected() bool {
	return r.Rejected != nil && r.Latest.isSameImage(r.Rejected.Build)
}

// Decide returns a decision for each image of a workload. records is keyed by image name. Decide calls holdReason for each moved tag, to get the result
// of Update.HoldReason for that update.
func (p Policy) Decide(records map[string]Record, holdReason func(Tag) string) (all []Tag) {
	for _, image := range slices.Sorted(maps.Keys(records)) {
		tag := Tag{Record: records[image], Image: image}
		tag.ApplyRetry(p.Retry) // a new value of Retry forgets that a build was rolled back
		if p.MinAge > 0 && tag.Moved() && !tag.latestIsRejected() {
			tag.Latest, tag.AgeWarnings = p.newestEligible(tag, records)
		}

		if tag.latestIsRejected() {
			tag.HoldReason = p.whyRejected()
		} else if tag.Moved() {
			tag.HoldReason = holdReason(tag)
		}
		all = append(all, tag)
	}

	// Images may depend on each other, so a second pass holds back the updates that must wait for another image.
	firstPass := slices.Clone(all)
	for n, tag := range firstPass {
		if tag.Moved() && tag.HoldReason == "" {
			all[n].HoldReason = tag.whyWaits(firstPass)
		}
	}
	return all
}

// whyWaits returns the reason why this update must wait for another image, or "" if it need not. Two images may have to run the same release, like a
// server and its worker, so the update waits if another image is held back at the same versions or could not be checked.
func (t Tag) whyWaits(all []Tag) string {
	for _, other := range all {
		// An image with "@" in its name is pinned to a digest, so it can't have moved.
		if other.CheckFailed && !strings.Contains(other.Image, "@") {
			return fmt.Sprintf("the tag of %q could not be checked, and the two may need the same release. Apply again when its registry answers", other.Image)
		}

		hasSameVersions := t.Running.Version == other.Running.Version && t.Latest.Version == other.Latest.Version
		if other.HoldReason != "" && hasSameVersions && t.Latest.Version != t.Running.Version {
			return fmt.Sprintf("it waits for %q, which has the same versions and is held back", other.Image)
		}
	}
	return ""
}

func (p Policy) whyRejected() string {
	if p.IsStack {
		return "this build was rolled back. To try it again, set follow_tags_retry" + newValueAdvice
	}
	return "this build was rolled back or refused. To try it again, set follow_tag_retry" + newValueAdvice
}

const newValueAdvice = " to a new value, such as today's date."

// Update describes the update from the running build to the latest build of a moved tag.
type Update struct {
	From, To      string    // the versions that the old and the new image declare; empty if unknown
	TagHasVersion bool      // the tag contains a version
	IsArgChanged  bool      // the user has changed the `version` argument
	HasData       bool      // the workload has persistent data
	Plan          plan.Plan // the plan with the new image
	OldImagePlan  plan.Plan // the plan with the running image
	// Database and NextDatabase describe the database software in the running image and in the new image.
	Database, NextDatabase version.Database
	VersionArg             string // the `version` argument
}

// HoldReason returns why the update must wait for the user, and what the user can do. It returns "" if the update may run unattended.
//
// A plan.Plan knows only the version in the tag or in the `version` argument, not the version inside the image. The user accepts a new major version by
// setting that argument.
func (u Update) HoldReason() string {
	p := u.Plan
	from := cmp.Or(u.From, p.From)
	step := version.CheckStep(p.Versions, from, u.To)
	plansUpgrade := p.Strategy == plan.MajorUpgrade
	userAccepted := p.To != "" && version.SameMajor(p.Versions, p.To, u.To)
	howToAccept := fmt.Sprintf("To update, read the release notes and set `version` to %q, or put that version into `image`", u.To)
	databaseRefusal := u.Database.Refusal(u.NextDatabase, u.VersionArg, fmt.Sprintf("`version` to %q", u.NextDatabase.Version))

	// p.Versions is the App type's version policy, or nil. Class.Peers means that the replicas form a cluster that replicates data.
	switch {
	case u.IsArgChanged && userAccepted && p.Strategy == plan.Refused:
		return "" // let the plan fail, as it would for any other change that the user has made
	case !step.Allowed: // the version policy forbids this change
		return step.Refusal()
	// The new image has a database version that can't open the data, so this case comes before the general advice to set `version`.
	case u.HasData && p.Versions == nil && databaseRefusal != "":
		return databaseRefusal
	case u.To == "" && p.Class.Peers() && !u.TagHasVersion: // a cluster would get an unknown version
		return "the new image doesn't say which version it contains. Use a tag with a version"
	case u.To != "" && u.HasData && !userAccepted && from == "": // the major version may change
		return "the running version is unknown, so this may be a major update. " + howToAccept
	case u.HasData && !userAccepted && !version.SameMajor(p.Versions, from, u.To):
		return fmt.Sprintf("this is another major version than %s, and may convert the data. %s", from, howToAccept)
	case step.Upgrade && !plansUpgrade: // the version policy demands a major upgrade, but the plan has none
		return fmt.Sprintf("this requires a major upgrade. First set `version` to the running version %q and apply. Then set it to %q", from, u.To)
	case p.Strategy == plan.Refused:
		return p.Reason
	case p.Class.Peers() && !plansUpgrade && u.OldImagePlan.Has(plan.Replace): // other changes already replace the cluster's members
		return "this App type can't change its image together with other changes. Apply again after this apply"
	}
	return ""
}

// RejectFailed marks the build of a failed update as rejected, and adds an explanation to the rollout.Failure in err. It does nothing if the failure is
// no evidence against the build, for example if the user has cancelled the apply.
func (p Policy) RejectFailed(ctx context.Context, err error, r *Record, want plan.Request) {
	// A bad build normally ends in a rollback. But there is none if some replicas have already been updated, so ErrGate and ErrSettle count too: they are
	// the failures of the health checks before and after a promotion.
	buildErrors := []error{rollout.ErrRolledBack, rollout.ErrRollbackFailed, rollout.ErrGate, rollout.ErrSettle, rollout.ErrUnfitImage, rollout.ErrRehearsal}
	blamesBuild := slices.ContainsFunc(buildErrors, func(kind error) bool { return errors.Is(err, kind) })
	var failure *rollout.Failure
	if ctx.Err() != nil || !blamesBuild || !errors.As(err, &failure) {
		return
	}

	r.Reject(want.Expected.Digest, p.Retry) // sets r.Rejected
	argument := "follow_tag_retry"
	consequence := fmt.Sprintf("The build %s is not tried again until the tag moves.", r.Rejected.Build)
	if p.IsStack {
		argument = "follow_tags_retry"
		consequence = fmt.Sprintf("The build %s of %s is not tried again until its tag moves, or %s changes.", r.Rejected.Build, want.App.Image, argument)
	}
	failure.Now = append(failure.Now, consequence) // Now describes the state after the failure
	if !errors.Is(err, rollout.ErrRollbackFailed) {
		failure.Advice = "Wait for a fixed build, or fix the cause and set " + argument + newValueAdvice
	}
}
