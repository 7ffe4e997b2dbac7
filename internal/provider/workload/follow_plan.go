package workload

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file decides which build of its image a workload gets. With follow_tag, the last refresh has recorded the build that the workload runs and the
// build that its tag points to (Running and Latest). If they differ, the plan tries an update to the new build, and holds the update back if it must not run
// unattended. A build is identified by its digest in the registry, and by its fingerprint in Incus.
//
// In a Planning, Draft is the parsed configuration, seen is the workload as the last refresh found it, and tag is the tagPlan. The method decide plans the
// rollout for Draft, and stores the result in Plan.

// tagPlan is the part of a plan that concerns a followed tag.
type tagPlan struct {
	record   follow.Record  // from the last refresh
	update   *follow.Update // nil unless the plan updates to the tag's latest build
	decision follow.Tag     // the decision about the tag, with the reason if the update is held back
}

// decideImage chooses the build, plans the rollout for it, and sets image_fingerprint, image_digest and image_version in c. An attribute that it doesn't
// set keeps its initial value, which is unknown or null.
func (p *Planning) decideImage(c *Common) {
	restorePoint := p.Draft.Want.GoesBackTo(p.seen)
	restores := restorePoint != ""
	if restores {
		p.decide(p.seen) // sets p.Plan for the switch below; followTag plans by itself
	}

	build := p.runningBuild()
	switch {
	case !restores:
		build = p.followTag(build)
	case p.Plan.ReplacesCluster(): // a database cluster that is formed again from a restore point keeps its build
		p.planRolloutForDigest(build.Digest)
	default: // the apply takes the build from the restore point
		return
	}

	if fingerprint := p.Draft.Want.Expected.Fingerprint; fingerprint != "" {
		c.ImageFingerprint = types.StringValue(fingerprint)
	}

	state := p.State.Shared()
	switch {
	case !p.Draft.Want.FollowTag: // image_digest and image_version stay null
	case build.Digest == "" && (p.CreatesInstance() || c.ImageFingerprint.IsUnknown()): // only the apply can resolve the digest
	case build.Digest == state.ImageDigest.ValueString():
		c.ImageDigest, c.ImageVersion = state.ImageDigest, state.ImageVersion
	case build.ContentHash == "": // the image could not be read from the registry, so the version stays unknown until the apply
		c.ImageDigest = outcome.Text(build.Digest)
	default:
		c.ImageDigest, c.ImageVersion = outcome.Text(build.Digest), outcome.Text(build.Version)
	}
}

// runningBuild returns the build of the followed tag that the workload runs. It returns the zero Build if that is unknown, for example because the
// argument "image" has changed.
func (p *Planning) runningBuild() follow.Build {
	d := p.Draft
	record := &p.tag.record
	state := p.State.Shared()
	if !d.Want.FollowTag || p.IsNew() {
		return follow.Build{}
	}

	// Prefer the newest instance that already has the desired configuration, because an interrupted update may have got further than the state says.
	if i := record.Newest(p.seen, p.rendered, d.hasData(record)); i != nil && i.Tags.Digest != "" {
		return record.KnownBuild(i.Tags.Digest)
	}
	if d.Want.HasImage(state.Image.ValueString()) {
		return record.KnownBuild(state.ImageDigest.ValueString())
	}
	return follow.Build{}
}

// planRolloutForDigest plans the rollout for the build with the given digest, or for any build if digest is empty. It overwrites p.Plan.
func (p *Planning) planRolloutForDigest(digest string) {
	p.Draft.expectDigest(p.tag.record, digest)
	p.Draft.Want.Expected.Fingerprint = p.pinned(digest) // the Incus image for new instances, or "" if the apply has to resolve it
	p.decide(p.seen)
}

// followTag plans the update to the tag's latest build, unless there is none or it is held back. It returns the build that the workload gets.
func (p *Planning) followTag(running follow.Build) follow.Build {
	p.planRolloutForDigest(running.Digest)
	record := p.tag.record
	record.Running = running
	// The nightly update job ends with a plan that runs the health checks, and reports all its warnings. That plan should only warn of problems, and
	// not that a build is waiting for min_age.
	p.Draft.tags.IsNightlyCheck = p.Connection.Known() && p.Connection.ChecksHealth

	// Decide returns one decision for each image, and calls tryUpdate if the tag has moved.
	p.tag.decision = p.Draft.tags.Decide(map[string]follow.Record{p.Draft.Want.App.Image: record}, p.tryUpdate)[0]
	if isHeldBack := p.tag.decision.HoldReason != ""; p.tag.update != nil && !isHeldBack {
		return p.tag.decision.Latest
	}

	// Stay on the running build. tryUpdate may have overwritten the plan, so plan again.
	p.tag.update = nil
	p.Draft.keepRunningVersion(p.tag.record, running.Digest, p.seen)
	p.planRolloutForDigest(running.Digest)
	return running
}

// tryUpdate plans the update to the tag's latest build and records it in p.tag.update. It returns the reason to hold the update back, or "" if there is
// none. If the plan has no instance to replace, there is no update: p.tag.update stays nil, and the result is "" too.
func (p *Planning) tryUpdate(tag follow.Tag) string {
	d, record := p.Draft, &p.tag.record
	planWithoutUpdate := *p.Plan
	p.planRolloutForDigest(tag.Latest.Digest)
	if !p.ReplacesInstance() { // a workload without instances gets the build that it last ran first, so that the update has something to roll back to
		return ""
	}

	name, _ := version.ParseImage(d.Want.App.Image)
	tagHasVersion := name.VersionFor(planWithoutUpdate.Versions) != ""
	userChangedVersion := d.Want.App.Version != d.Want.Prior.Version
	p.tag.update = &follow.Update{
		From: cmp.Or(tag.Running.Version, record.Running.Version), To: tag.Latest.Version,
		TagHasVersion: tagHasVersion, IsArgChanged: userChangedVersion,
		HasData: d.mayConvertData(record, *p.Plan), Plan: *p.Plan, OldImagePlan: planWithoutUpdate,
		Database: record.Running.DatabaseOrZero(), NextDatabase: tag.Latest.DatabaseOrZero(), VersionArg: d.Want.App.Version,
	}
	return p.tag.update.HoldReason()
}

// planForDisplay returns the plan to show in the attribute rollout_plan. For an update of a followed tag, it uses the versions that the two images
// declare, which are more precise than the version in the tag.
func (p *Planning) planForDisplay() plan.Plan {
	shown := *p.Plan
	if u := p.tag.update; u != nil {
		from, to := follow.ShownVersions(p.Draft.Want.App.Image, u.From, u.To, "") // each result is empty if that version doesn't fit the tag
		shown.From, shown.To = cmp.Or(from, shown.From), cmp.Or(to, shown.To)
		shown.Change, _ = version.Classify(shown.Versions, shown.From, shown.To)
	}
	return shown
}

// withKnownVersion returns the plan from which the attributes of the replicas are computed. If the refresh has already read the version of the new build,
// that version is filled in instead of being left for the apply to read.
func (p *Planning) withKnownVersion() plan.Plan {
	known := *p.Plan
	ref, _ := version.ParseImage(p.Draft.Want.App.Image)
	if u := p.tag.update; u != nil && known.ReadsVersion && image.FitsTag(ref, u.To) {
		known.To, known.ReadsVersion = u.To, false
	}
	return known
}

// warnOfHeldUpdate returns a warning if the tag has a new build, but the update is held back.
func (p *Planning) warnOfHeldUpdate() diag.Diagnostics {
	if p.tag.decision.HoldReason == "" {
		return nil
	}
	a := p.Draft.Want.App
	return diag.Diagnostics{diag.NewWarningDiagnostic(app.HeldTitle,
		fmt.Sprintf("%s %q is not updated to %s of %q: %s", p.Noun, a.Name, p.tag.decision.Latest, a.Image, sentence.End(p.tag.decision.HoldReason)))}
}

// postponeTagErrors turns errors into a warning if the only reason for new instances is that the tag has moved. An error in this plan would also block the
// changes to all other resources.
func (p *Planning) postponeTagErrors(diags diag.Diagnostics) diag.Diagnostics {
	onlyTagMoved := p.tag.update != nil && !p.tag.update.OldImagePlan.Has(plan.Create, plan.Replace)
	if !onlyTagMoved {
		return diags
	}
	return PostponeErrors(diags)
}

// PostponeErrors turns the errors of a plan into one warning that the apply will fail, so that Terraform can still apply the other resources.
func PostponeErrors(diags diag.Diagnostics) diag.Diagnostics {
	if !diags.HasError() {
		return diags
	}
	var details []string
	for _, d := range diags.Errors() {
		details = append(details, d.Detail())
	}
	return append(diags.Warnings(), diag.NewWarningDiagnostic("Update will fail", strings.Join(details, "\n\n")))
}
